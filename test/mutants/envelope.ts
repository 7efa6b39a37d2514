/** Deliberate bugs in a shared log: envelopes, their snapshots, channels and the log driver. */
import type { Mutant } from "./mutant.ts";

const ENVELOPE = "src/envelope/envelope.ts";
const SNAPSHOT = "src/envelope/snapshot.ts";
const CHANNEL = "src/envelope/channel.ts";
const DRIVER = "src/oracle/drivers/log.ts";
const WITNESSES = "src/paxos/turn/witnesses.ts";

const MODEL = ["test/unit/envelope/envelope.property.test.ts"] as const;
const VERDICTS = ["test/sim/envelope/verdicts.property.test.ts"] as const;
const LISTS = ["test/unit/envelope/channel/channel.property.test.ts"] as const;
const LOG_DRIVER = ["test/unit/oracle/drivers/log-driver.test.ts"] as const;

export const ENVELOPE_MUTANTS: readonly Mutant[] = [
  {
    name: "envelope: earlier parts take effect although a later one is refused",
    breaks: ["atomic-entry"],
    edits: [
      {
        file: ENVELOPE,
        find: "close((draft) => draft.abandon());",
        replace: "close((draft) => draft.commit());",
      },
    ],
    tests: MODEL,
  },
  {
    name: "envelope: earlier parts take effect before the last one runs",
    breaks: ["atomic-entry"],
    edits: [
      {
        file: ENVELOPE,
        find: "    const refusal = this.#use(last, at,",
        replace: `    close((draft) => draft.commit());
    drafts.clear();
    const refusal = this.#use(last, at,`,
      },
    ],
    tests: MODEL,
  },
  {
    name: "envelope: the last part does not receive the earlier results",
    breaks: ["atomic-entry"],
    edits: [{ file: ENVELOPE, find: "{ ...at, earlier: results }", replace: "at" }],
    tests: MODEL,
  },
  {
    name: "envelope: each part for a machine has a separate draft, and only the last one counts",
    breaks: ["atomic-entry"],
    edits: [
      {
        file: ENVELOPE,
        find: "drafts.get(part.channel) ?? machine.draft?.(at)",
        replace: "machine.draft?.(at)",
      },
    ],
    tests: MODEL,
  },
  {
    name: "envelope: an entry for an unknown channel is skipped",
    breaks: ["new-channel"],
    edits: [
      {
        file: ENVELOPE,
        find: "    const last = parts.at(-1);\n",
        replace: `    const last = parts.at(-1);
    if (parts.some(({ channel }) => !this.#machines.has(channel))) return malformed("a channel is not known");
`,
      },
    ],
    tests: ["test/unit/envelope/envelope.test.ts"],
  },
  {
    name: "envelope: an entry from a later release is skipped",
    edits: [
      {
        file: ENVELOPE,
        find: "if (!(error instanceof OracleError) || error instanceof NewerFormat) throw error;",
        replace: "if (!(error instanceof OracleError)) throw error;",
      },
    ],
    tests: ["test/unit/envelope/envelope.test.ts"],
  },
  {
    name: "envelope: the second machine of a snapshot is captured only when it is read",
    breaks: ["one-snapshot"],
    edits: [
      {
        file: SNAPSHOT,
        find: "copyChunks(view.chunks())",
        replace: "(name === channels[0] ? view : machines.get(name).capture()).chunks()",
      },
    ],
    tests: MODEL,
  },
  {
    name: "envelope: one machine of a snapshot is installed before the others are built",
    breaks: ["one-snapshot"],
    edits: [
      {
        file: SNAPSHOT,
        find: "finished.push(prepared);",
        replace: "prepared.install();\n      finished.push(prepared);",
      },
    ],
    tests: MODEL,
  },
  {
    name: "envelope: a truncated snapshot is accepted",
    breaks: ["one-snapshot"],
    edits: [
      {
        file: "src/envelope/snapshot.ts",
        find: "if (incomplete !== undefined || this.#sections.length === 0)",
        replace: "if (this.#sections.length === 0)",
      },
    ],
    tests: MODEL,
  },
  {
    name: "envelope: a missing or repeated snapshot chunk is accepted",
    breaks: ["one-snapshot"],
    edits: [
      {
        file: SNAPSHOT,
        find: ` &&
      fragment.index === this.#index`,
        replace: "",
      },
    ],
    tests: MODEL,
  },
  {
    name: "channel: an entry never leaves the window",
    breaks: ["channel-queues"],
    edits: [{ file: CHANNEL, find: "      this.#leave(bytes);\n", replace: "" }],
    tests: LISTS,
  },
  {
    name: "channel: an aborted entry leaves the window while it is still in the log",
    breaks: ["channel-queues"],
    edits: [
      {
        file: CHANNEL,
        find: "await this.#log.propose(entry, { epoch })",
        replace: `await this.#aborts.until(signal, this.#log.propose(entry, { epoch }), () => ({ type: "unknown", reason: "aborted" }))`,
      },
    ],
    tests: LISTS,
  },
  {
    name: "channel: an entry that was aborted in the queue is still proposed",
    breaks: ["channel-queues"],
    edits: [
      {
        file: CHANNEL,
        find: `          resolve("aborted");\n`,
        replace: "          resolve(undefined);\n",
      },
      {
        file: CHANNEL,
        find: `      if (signal?.aborted === true) return { type: "not-applied", reason: "aborted" };\n`,
        replace: "",
      },
    ],
    tests: LISTS,
  },
  {
    name: "channel: entries stay queued after the large entry ahead of them is aborted",
    breaks: ["channel-queues"],
    edits: [{ file: CHANNEL, find: "this.#admitWaiting();\n        });", replace: "});" }],
    tests: ["test/unit/envelope/channel/channel.test.ts"],
  },
  {
    name: "channel: a small entry overtakes a large one in the queue",
    breaks: ["channel-queues"],
    edits: [
      {
        file: CHANNEL,
        find: "if (this.#waiting.size === 0 && this.#hasRoom(bytes)) {",
        replace: "if (this.#hasRoom(bytes)) {",
      },
    ],
    tests: LISTS,
  },
  {
    name: "channel: the epoch is not passed to the log",
    edits: [
      {
        file: CHANNEL,
        find: "await this.#log.propose(entry, { epoch })",
        replace: "await this.#log.propose(entry)",
      },
    ],
    tests: ["test/unit/envelope/channel/channel.test.ts"],
  },
  {
    name: "compound: the oracle's part is accepted although one of its groups was refused",
    breaks: ["atomic-entry"],
    edits: [
      {
        file: "src/oracle/rules/machine.ts",
        find: "outcome.groups.every(",
        replace: "outcome.groups.some(",
      },
    ],
    tests: ["test/unit/oracle/blocks.test.ts"],
  },
  {
    name: "log driver: a fenced command counts as applied",
    breaks: ["failover"],
    edits: [
      {
        file: DRIVER,
        find: `return outcome.type === "fenced" ? outcome : { type: "applied", outcome };`,
        replace: `return { type: "applied", outcome };`,
      },
    ],
    tests: LOG_DRIVER,
  },
  {
    name: "log driver: a block is read from a state that later commands have changed",
    breaks: ["sequences"],
    edits: [
      {
        file: DRIVER,
        find: "    const outcome = outcomeCodec.decode(proposed.result);\n",
        replace: `    const decided = outcomeCodec.decode(proposed.result);
    const endOf = ({ key, count }) => (this.#machine.state.sequence(key)?.next ?? 0n) - BigInt(count);
    const granted = command.type === "sequence" && decided.type === "sequence" && decided.groups.every(({ type }) => type === "granted");
    const outcome = granted ? { type: "sequence", groups: command.groups.map((group) => ({ type: "granted", starts: group.map(endOf) })) } : decided;
`,
      },
    ],
    tests: LOG_DRIVER,
  },
  {
    name: "envelope: an empty refusal counts as acceptance",
    breaks: ["atomic-entry"],
    edits: [
      {
        file: "src/envelope/envelope.ts",
        find: "if (refusal !== undefined) return refuse(leading.length",
        replace: "if (refusal?.length) return refuse(leading.length",
      },
    ],
    tests: ["test/unit/envelope/envelope.property.test.ts"],
  },
  {
    name: "verdicts: a leader appends no witness",
    breaks: ["witness"],
    edits: [
      {
        file: WITNESSES,
        find: "return { payload: entry, epoch: role.epoch };",
        replace: "return undefined;",
      },
    ],
    tests: VERDICTS,
  },
  {
    name: "verdicts: a witness is not compared",
    breaks: ["witness"],
    edits: [
      {
        file: "src/envelope/verdicts.ts",
        find: "else this.#compareCompound(own, leaders);",
        replace: "",
      },
    ],
    tests: VERDICTS,
  },
  {
    name: "verdicts: a snapshot does not wait for the witness",
    breaks: ["witness"],
    edits: [
      {
        file: "src/paxos/node/snapshots/snapshot-writer.ts",
        find: "!(await confirm()) || ",
        replace: "",
      },
    ],
    tests: VERDICTS,
  },
  {
    name: "verdicts: a leader witnesses its verdicts on the entries of another epoch",
    breaks: ["witness"],
    edits: [
      { file: WITNESSES, find: "this.#verdicts.abandonThrough(at - 1);", replace: "" },
      { file: WITNESSES, find: " || role.epoch !== this.#epoch", replace: "" },
    ],
    tests: VERDICTS,
  },
];
