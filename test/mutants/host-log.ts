import type { Mutant } from "./mutant.ts";

const property = ["test/sim/backends/host-log/host-log.property.test.ts"] as const;
const answers = ["test/sim/backends/host-log/answers.property.test.ts"] as const;
const disasters = ["test/sim/backends/host-log/recovery.property.test.ts"] as const;
const examples = ["test/unit/backends/host-log/host-log.test.ts"] as const;
const firstStart = ["test/unit/backends/host-log/first-start.test.ts"] as const;
const deferral = ["test/unit/backends/host-log/snapshot-deferral.test.ts"] as const;
const polling = ["test/unit/backends/host-log/polling.test.ts"] as const;
const operations = ["test/unit/backends/host-log/operations.test.ts"] as const;
const replaced = ["test/unit/recovery/replaced-entries.test.ts"] as const;

export const HOST_LOG_MUTANTS: readonly Mutant[] = [
  {
    name: "a first start on a host's log needs no init",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/first-start.ts",
        find: "if (!this.#hasInit) {",
        replace: "if (false) {",
      },
    ],
    tests: firstStart,
  },
  {
    name: "a first start on a host's log overlooks a command",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/first-start.ts",
        find: "record.body.commands.length > 0",
        replace: "false",
      },
    ],
    tests: firstStart,
  },
  {
    name: "a first start on a host's log overlooks a leader's snapshot",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/first-start.ts",
        find: "this.#isUsed ||= epoch > 0",
        replace: "void epoch",
      },
    ],
    tests: firstStart,
  },
  {
    name: "a first start on a host's log follows an unfinished recovery",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/first-start.ts",
        find: "if (isBookmark(record))",
        replace: "if (false)",
      },
    ],
    tests: firstStart,
  },
  {
    name: "a first start on a host's log takes a late record for a running leader",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/first-start.ts",
        find: " && record.seen.position >= (this.#recoveryAt ?? 0)",
        replace: "",
      },
    ],
    tests: firstStart,
  },
  {
    name: "a first start on a host's log skips a recovery before init.position",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "this.#events.onSkipped(record, position);",
        replace: "",
      },
    ],
    tests: firstStart,
  },
  {
    name: "a host applies the commands of an earlier epoch",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: " || seen.epoch !== epoch) return false",
        replace: ' || (body.type === "bid" && seen.epoch !== epoch)) return false',
      },
    ],
    tests: answers,
  },
  {
    name: "a host applies a repeated append",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: "serial > leader.serial",
        replace: "serial >= leader.serial",
      },
    ],
    tests: property,
  },
  {
    name: "a host reads across a trim",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "return first.position <= position;",
        replace: "return true;",
      },
    ],
    tests: answers,
  },
  {
    name: "a host takes a later snapshot as proof of a trim",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: 'tail === "missing" && (await this.#isOutdated())',
        replace: "false",
      },
    ],
    tests: operations,
  },
  {
    name: "a host confirms its epoch from memory",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/node.ts",
        find: "leads() && this.barrier().then(leads, () => false)",
        replace: "leads()",
      },
    ],
    tests: answers,
  },
  {
    name: "a host takes a timeout for a refusal",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/node.ts",
        find: 'settle({ type: "unknown", reason: result.status })',
        replace: 'settle({ type: "not-applied", reason: "superseded" })',
      },
    ],
    tests: answers,
  },
  {
    name: "a host resolves a barrier with a snapshot that may be older",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/node.ts",
        find: "} else if (barrier !== undefined) {",
        replace:
          '} else if (result.status === "snapshot") { barrier?.resolve(); } else if (barrier) {',
      },
    ],
    tests: answers,
  },
  {
    name: "a host skips only a copy of the last record",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: "serial > leader.serial",
        replace: "serial !== leader.serial",
      },
    ],
    tests: answers,
  },
  {
    name: "a host proposes in another epoch than the caller has named",
    breaks: ["host-log"],
    edits: [
      { file: "src/backends/host-log/node.ts", find: "epoch !== current.epoch", replace: "false" },
    ],
    tests: answers,
  },
  {
    name: "a host reports an aborted proposal in flight as not applied",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/requests.ts",
        find: '? "not-applied" : "unknown"',
        replace: '? "not-applied" : "not-applied"',
      },
    ],
    tests: answers,
  },
  {
    name: "a host trims before its snapshot is saved",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/snapshots.ts",
        find: 'await failpoint("host-log/before-save");',
        replace:
          'await this.#context.options.backend.trim(position); await failpoint("host-log/before-save");',
      },
    ],
    tests: answers,
  },
  {
    name: "a host ignores a writer's digest",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: "if (!this.#hasSeen(seen))",
        replace: "if (false)",
      },
    ],
    tests: examples,
  },
  {
    name: "a host's digest omits the refusals",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: "!isAppliedOutcome(result)",
        replace: "false",
      },
    ],
    tests: examples,
  },
  {
    name: "a host adopts a log that already has a leader",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "if (hasLeader(record))",
        replace: "if (false)",
      },
    ],
    tests: examples,
  },
  {
    name: "a host appends before it has verified its snapshot",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/node.ts",
        find: "await this.#reader.verifySnapshot();",
        replace: "",
      },
    ],
    tests: examples,
  },
  {
    name: "a host that witnesses a loss raises no alarm",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/lost-tail.ts",
        find: 'encodeMarker("alarm"',
        replace: 'encodeMarker("bookmark"',
      },
    ],
    tests: disasters,
  },
  {
    name: "a host that witnesses a loss saves no snapshot",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/lost-tail.ts",
        find: "snapshots.save(position,",
        replace: "snapshots.save(0,",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host heeds the records of an earlier generation",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: "generation < this.#progress.generation || ",
        replace: "",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host's recovery omits the entries of other writers",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/recovery/host-log/recover.ts",
        find: "if (!isRecord(entry.bytes)) replica.apply(entry);",
        replace: "",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host takes a replaced entry for its last one",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "this.#refuseChangedEntry(first);",
        replace: "void first;",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host discards its state when the log is emptied",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "this.#context.tail = tail;",
        replace: "void tail;",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host that merely lags raises an alarm",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/lost-tail.ts",
        find: 'context.tail === "lost"',
        replace: "true",
      },
    ],
    tests: operations,
  },
  {
    name: "a host's alarm omits its position",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/lost-tail.ts",
        find: "context.writer, position)",
        replace: "context.writer)",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host's recovery ignores an alarm that ends its replay",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/recovery/host-log/remainder.ts",
        find: "isAlarm(record) && isContinued",
        replace: "false",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host's recovery applies surviving entries again",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/recovery/host-log/recover.ts",
        find: "includedThrough < from && ",
        replace: "",
      },
    ],
    tests: disasters,
  },
  {
    name: "a host's recovery takes a repeated append for a survivor",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/recovery/host-log/remainder.ts",
        find: "record.serial >= leader.serial",
        replace: "record.serial > leader.serial",
      },
    ],
    tests: operations,
  },
  {
    name: "a host's recovery trusts a record that has returned to the snapshot's position",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/recovery/host-log/replaced-entries.ts",
        find: "return digest === state.digest;",
        replace: "return true;",
      },
    ],
    tests: replaced,
  },
  {
    name: "a host saves another snapshot after a failed read-back",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/snapshots.ts",
        find: "if (!isDamaged) this.#unread = saved;",
        replace: "",
      },
    ],
    tests: operations,
  },
  {
    name: "a host trusts the log's tail after a failed read",
    breaks: ["host-log"],
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "if (this.isMatched) this.#events.onTailInDoubt();",
        replace: "",
      },
    ],
    tests: operations,
  },
  {
    name: "a host trims behind a damaged snapshot of the right length",
    edits: [
      { file: "src/backends/host-log/snapshots.ts", find: " && crc32(bytes) === crc", replace: "" },
    ],
    tests: operations,
  },
  {
    name: "deferral: reads rewrite a state that was just saved",
    edits: [
      {
        file: "src/backends/host-log/snapshots.ts",
        find: "this.#deferNext(saved.length);",
        replace: "",
      },
    ],
    tests: deferral,
  },
  {
    name: "deferral: reads rewrite a state that was just restored",
    edits: [
      { file: "src/backends/host-log/snapshots.ts", find: "this.#deferNext(length);", replace: "" },
    ],
    tests: deferral,
  },
  {
    name: "deferral: a snapshot waits however large the reads are",
    edits: [
      {
        file: "src/backends/host-log/snapshots.ts",
        find: "bytes < this.#deferral.bytes && ",
        replace: "",
      },
    ],
    tests: deferral,
  },
  {
    name: "deferral: a snapshot waits without a time limit",
    edits: [
      {
        file: "src/backends/host-log/snapshots.ts",
        find: " && world.timers.now() < this.#deferral.until",
        replace: "",
      },
    ],
    tests: deferral,
  },
  {
    name: "deferral: a snapshot waits on a log with a size limit",
    edits: [
      { file: "src/backends/host-log/options.ts", find: "isUnbounded(backend) && ", replace: "" },
    ],
    tests: deferral,
  },
  {
    name: "deferral: a snapshot waits despite snapshotEntries",
    edits: [
      {
        file: "src/backends/host-log/options.ts",
        find: " && options.snapshotEntries === undefined",
        replace: "",
      },
    ],
    tests: deferral,
  },
  {
    name: "deferral: the entries of other writers do not count",
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: '=== "host-entry" || applied.outcomes',
        replace: '=== "record" && applied.outcomes',
      },
    ],
    tests: deferral,
  },
  {
    name: "deferral: the leader's commands do not count",
    edits: [
      {
        file: "src/backends/host-log/replica.ts",
        find: " || applied.outcomes.length > 0",
        replace: "",
      },
    ],
    tests: deferral,
  },
  {
    name: "polling: the leader pauses as long as a follower",
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "backoff === this.#poll && this.#isLeader",
        replace: "false",
      },
    ],
    tests: polling,
  },
  {
    name: "polling: a follower reads as often as the leader",
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "backoff === this.#poll && this.#isLeader",
        replace: "backoff === this.#poll",
      },
    ],
    tests: polling,
  },
  {
    name: "polling: the leader does not back off after a failed read",
    edits: [
      {
        file: "src/backends/host-log/reader.ts",
        find: "backoff === this.#poll && this.#isLeader",
        replace: "this.#isLeader",
      },
    ],
    tests: polling,
  },
];
