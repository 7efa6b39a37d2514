/** Deliberate bugs that abandon or repeat work on slow disks and links. */
import type { Mutant } from "./mutant.ts";

const SLOW_WORLDS = ["test/sim/slow-clusters.test.ts"] as const;

export const SLOWNESS_MUTANTS: readonly Mutant[] = [
  {
    name: "slow E8: a failed campaign gets no more time",
    tests: SLOW_WORLDS,
    edits: [
      {
        file: "src/paxos/core/pace.ts",
        find: "Math.max(election.allowance, wanted)",
        replace: "Math.min(0, wanted)",
      },
    ],
  },
  {
    name: "slow E1: a late reply proves nothing",
    tests: SLOW_WORLDS,
    edits: [
      { file: "src/paxos/core/heartbeat.ts", find: " + slowestTicks(replica);", replace: ";" },
    ],
  },
  {
    name: "slow A6: late accepts are resent",
    tests: SLOW_WORLDS,
    edits: [
      {
        file: "src/paxos/core/replication.ts",
        find: "peer.inflight.length > 0 && peer.lastSent !== undefined",
        replace: 'peer.state === "syncing" && peer.lastSent !== undefined',
      },
    ],
  },
  {
    name: "slow A6: every sync-request is answered in full",
    tests: SLOW_WORLDS,
    edits: [
      {
        file: "src/paxos/core/leader.ts",
        find: "boot <= peer.boot && isSyncInFlight(peer, m)",
        replace: "false",
      },
    ],
  },
  {
    name: "slow C1: a follower fetches what its leader is sending",
    tests: SLOW_WORLDS,
    edits: [
      {
        file: "src/paxos/core/catchup.ts",
        find: "  if (isSuppliedByLeader(replica, follower)) return;\n",
        replace: "",
      },
    ],
  },
  {
    name: "slow C5: a late fetch is repeated",
    tests: SLOW_WORLDS,
    edits: [
      {
        file: "src/paxos/core/fetches.ts",
        find: "now - pending.sentAt >= transferTimeout(replica, pending.from)",
        replace: "true",
      },
    ],
  },
  {
    name: "slow C5: a source that has failed is asked first again",
    edits: [
      {
        file: "src/paxos/core/fetches.ts",
        find: "  sourceFailures.set(source, failures + 1);\n",
        replace: "",
      },
    ],
  },
  {
    name: "slow C5: a source that has failed is never asked again",
    edits: [
      {
        file: "src/paxos/core/catchup.ts",
        find: "rankSource(replica, id) === lowest",
        replace: "rankSource(replica, id) === 0",
      },
    ],
  },
  {
    name: "slow C5: a probe overtakes the read from the disk",
    tests: SLOW_WORLDS,
    edits: [
      {
        file: "src/paxos/turn/turn.ts",
        find: "!this.#isBeingServed(send)",
        replace: "true",
      },
    ],
  },
  {
    name: "slow C5: late chunks are requested again",
    tests: SLOW_WORLDS,
    edits: [
      {
        file: "src/paxos/turn/snapshot-transfer.ts",
        find: "return this.#probe(pull, tick);",
        replace: "pull.requested = pull.received;",
      },
    ],
  },
  {
    name: "slow S1: a download is abandoned while its chunks wait for the disk",
    tests: ["test/unit/paxos/snapshots/receiver.test.ts"],
    edits: [
      {
        file: "src/paxos/turn/snapshot-transfer.ts",
        find: 'pull.stored < pull.received ? undefined : "gone"',
        replace: '"gone"',
      },
    ],
  },
  {
    name: "slow C5: a download is abandoned because of the receiver's disk",
    tests: ["test/unit/paxos/snapshots/receiver.test.ts"],
    edits: [
      {
        file: "src/paxos/turn/snapshot-transfer.ts",
        find: "this.#pull.requested > this.#pull.received",
        replace: "!this.#pull.isFinishing",
      },
    ],
  },
];
