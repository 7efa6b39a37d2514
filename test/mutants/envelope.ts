/**
 * Deliberate bugs in what lets several machines share a log: the envelope and its snapshots, the
 * channels, and the oracle as one of the machines. Replacements of texts that stand in their file
 * exactly once; each is found by the tests it names, and also where the assertions in `src` are
 * off.
 */
import type { Mutant } from "./mutant.ts";

const ENVELOPE = "src/envelope/envelope.ts";
const SNAPSHOT = "src/envelope/snapshot.ts";
const CHANNEL = "src/channels/channel.ts";
const DRIVER = "src/oracle/drivers/log.ts";

const MODEL = ["test/unit/envelope/envelope.property.test.ts"] as const;
const LISTS = ["test/unit/channels/channel.property.test.ts"] as const;
const LOG_DRIVER = ["test/unit/oracle/drivers/log-driver.test.ts"] as const;

export const ENVELOPE_MUTANTS: readonly Mutant[] = [
  {
    name: "envelope: what the earlier parts did stays although a later one refused",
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
    name: "envelope: the earlier parts take effect before the last one is asked",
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
    name: "envelope: the last part is not told of the results before it",
    edits: [{ file: ENVELOPE, find: "{ ...at, earlier: results }", replace: "at" }],
    tests: MODEL,
  },
  {
    name: "envelope: each part of a machine begins a draft of its own, and the last one counts",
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
    name: "envelope: an entry for a channel that is not known here is passed over",
    edits: [
      {
        file: ENVELOPE,
        find: "    const [only] = parts;\n",
        replace: `    const [only] = parts;
    if (parts.some(({ channel }) => !this.#machines.has(channel))) return malformed("a channel is not known");
`,
      },
    ],
    tests: ["test/unit/envelope/envelope.test.ts"],
  },
  {
    name: "envelope: an entry of a later release is passed over",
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
    name: "envelope: the second half of a snapshot is captured when it is read",
    edits: [
      {
        file: SNAPSHOT,
        find: "views.map((view) => view.chunks())",
        replace:
          "[...machines.values()].map((machine, index) => (index === 0 ? views[0] : machine.capture()).chunks())",
      },
    ],
    tests: MODEL,
  },
  {
    name: "envelope: a half of a snapshot is installed before the others are built",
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
    name: "envelope: a snapshot may end before its last piece",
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
    name: "envelope: a piece of a snapshot may be missing, or come twice",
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
    edits: [{ file: CHANNEL, find: "      this.#leave(bytes);\n", replace: "" }],
    tests: LISTS,
  },
  {
    name: "channel: an entry leaves the window when nobody waits for it, though the log still has it",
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
    name: "channel: what was given up while it waited is proposed all the same",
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
    name: "channel: what waits behind a long entry goes on waiting when that is given up",
    edits: [{ file: CHANNEL, find: "this.#admitWaiting();\n        });", replace: "});" }],
    tests: ["test/unit/channels/channel.test.ts"],
  },
  {
    name: "channel: a short entry overtakes a long one that waits",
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
    name: "channel: the log does not hear of the epoch, and appends in another reign",
    edits: [
      {
        file: CHANNEL,
        find: "this.#log.propose(entry, { epoch })",
        replace: "this.#log.propose(entry)",
      },
    ],
    tests: ["test/unit/channels/channel.test.ts"],
  },
  {
    name: "compound: the oracle's part is accepted although one of its groups was refused",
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
    name: "log driver: a command that the machine fenced is taken for applied",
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
    name: "log driver: a block is read from the state, which others have moved on",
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
];
