import type { Mutant } from "./mutant.ts";

const brokers = ["test/unit/backends/logs/kafka-brokers.test.ts"] as const;
const snapshots = ["test/unit/backends/logs/kafka-snapshots.test.ts"] as const;

export const KAFKA_MUTANTS: readonly Mutant[] = [
  {
    name: "the Kafka backend waits for a silent broker before it asks the next",
    edits: [
      {
        file: "src/backends/logs/kafka/brokers.ts",
        find: "HEAD_START_MS = 250",
        replace: "HEAD_START_MS = 250_000",
      },
    ],
    tests: brokers,
  },
  {
    name: "the Kafka backend waits 30 s for a silent leader",
    edits: [
      {
        file: "src/backends/logs/kafka/brokers.ts",
        find: "REQUEST_MS = 5_000",
        replace: "REQUEST_MS = 30_000",
      },
    ],
    tests: brokers,
  },
  {
    name: "the Kafka backend always asks the same broker first",
    edits: [
      {
        file: "src/backends/logs/kafka/brokers.ts",
        find: "this.#searches++",
        replace: "this.#searches",
      },
    ],
    tests: brokers,
  },
  {
    name: "the Kafka backend accepts the acknowledgement of one broker",
    edits: [
      {
        file: "src/backends/logs/kafka/log.ts",
        find: "ALL_REPLICAS = -1",
        replace: "ALL_REPLICAS = 1",
      },
    ],
    tests: brokers,
  },
  {
    name: "the Kafka backend continues a read after an election",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/logs/kafka/read.ts",
        find: "currentLeaderEpoch: leader.epoch,\n",
        replace: "currentLeaderEpoch: -1,\n",
      },
    ],
    tests: brokers,
  },
  {
    name: "the Kafka backend orders snapshots alphabetically",
    edits: [
      {
        file: "src/backends/logs/kafka/snapshots.ts",
        find: "parsePosition(b) - parsePosition(a)",
        replace: "b.localeCompare(a)",
      },
    ],
    tests: snapshots,
  },
  {
    name: "the Kafka backend does not flush the name of a snapshot",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/logs/kafka/directory.ts",
        find: "await disk.syncDirectory(path);",
        replace: "",
      },
    ],
    tests: snapshots,
  },
];
