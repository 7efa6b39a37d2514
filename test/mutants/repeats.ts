/**
 * Deliberate bugs that make a claim take effect again, or a consumer miss a change. There is one for
 * each rule of the applications' properties.
 */
import type { Edit, Mutant } from "./mutant.ts";

const FORK = "src/machine/fork.ts";
const CLAIMS = "src/machine/claims.ts";
const DIGESTS = "src/app/calls/claims.ts";
const BACKLOG = "src/machine/backlog.ts";

const CALLS = ["test/sim/app/calls.property.test.ts"] as const;
const CONSUMERS = ["test/sim/app/consumers.property.test.ts"] as const;
const EMBEDDED = ["test/sim/backends/host-log/host-log.property.test.ts"] as const;

const NO_GROWTH: Edit = {
  file: "src/machine/feed-draft.ts",
  find: "if (heldAfter === undefined || this.#measureAdded() === 0) return undefined;",
  replace: "if (heldAfter === undefined || this.#measureAdded() >= 0) return undefined;",
};

export const REPEAT_MUTANTS: readonly Mutant[] = [
  {
    name: "repeats: a stored claim runs again",
    breaks: ["commands"],
    edits: [{ file: CLAIMS, find: "this.#stored?.get(key);", replace: "undefined;" }],
    tests: CALLS,
  },
  {
    name: "repeats: a claim that is not applied yet runs again",
    breaks: ["commands"],
    edits: [{ file: CLAIMS, find: "this.#added.set(key, row);", replace: "" }],
    tests: CALLS,
  },
  {
    name: "repeats: a command without writes stores no claim",
    breaks: ["commands"],
    edits: [
      {
        file: FORK,
        find: "recorder.encode(claimed);",
        replace: "recorder.encode(recorder.isEmpty ? undefined : claimed);",
      },
    ],
    tests: CALLS,
  },
  {
    name: "repeats: another input receives the first result",
    edits: [{ file: DIGESTS, find: "describeValue(copy)}", replace: "0}" }],
    tests: CALLS,
  },
  {
    name: "repeats: another command receives the first result",
    edits: [{ file: DIGESTS, find: "{command} ", replace: "{0} " }],
    tests: CALLS,
  },
  {
    name: "repeats: the order of the fields makes another input",
    edits: [{ file: DIGESTS, find: "[...copy.keys()].sort()", replace: "copy.keys()" }],
    tests: CALLS,
  },
  {
    name: "repeats: all users share their claims",
    edits: [{ file: DIGESTS, find: "describeValue(user) + claim", replace: "claim" }],
    tests: CALLS,
  },
  {
    name: "repeats: a refusal uses up its claim",
    edits: [
      {
        file: FORK,
        find: "let noOpDeletes: Uint8Array | undefined;",
        replace: `let noOpDeletes: Uint8Array | undefined;
          if (claim && result.type === "failed") {
            const used = createClaimWrite(claim, stamp, nowMs, Uint8Array.of(0));
            this.#claims.add(used);
            writes = new WriteSet(findWriteLimit, false).encode(used);
          }`,
      },
    ],
    tests: CALLS,
  },
  {
    name: "repeats: a snapshot leaves out the claims",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/snapshot.ts",
        find: "yield encodeRows(table, group);",
        replace: "if (table !== CLAIMS_TABLE) yield encodeRows(table, group);",
      },
    ],
    tests: CALLS,
  },
  {
    name: "repeats: a migration drops the claims",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/apply.ts",
        find: "if (!isHidden(name) && !tables.includes(name))",
        replace: 'if (name === "#claims" || (!isHidden(name) && !tables.includes(name)))',
      },
    ],
    tests: CALLS,
  },
  {
    name: "repeats: the replay of an archive drops the claims",
    breaks: ["commands"],
    edits: [
      {
        file: "src/recovery/state/table-reader.ts",
        find: "applyCommand(this.state, item, encoded);",
        replace: `const claims = this.state.tables.get("#claims")?.clone();
          applyCommand(this.state, item, encoded);
          if (claims) this.state.tables.set("#claims", claims);`,
      },
    ],
    tests: CALLS,
  },
  {
    name: "repeats: a consumer receives a call that has stored only its claim",
    edits: [
      {
        file: "src/machine/feed.ts",
        find: "if (noOpDeletes === undefined && !hasClaim(writes)) return false;",
        replace: "if (noOpDeletes === undefined) return false;",
      },
    ],
    tests: CONSUMERS,
  },
  {
    name: "repeats: a consumer receives a claim as a row",
    edits: [
      {
        file: "src/machine/tables/writes.ts",
        find: "decodeAllWrites(writes, measureClaim(writes));",
        replace: "decodeAllWrites(writes, 0);",
      },
    ],
    tests: CONSUMERS,
  },
  {
    name: "repeats: a slow consumer loses its cursor",
    breaks: ["consumers"],
    edits: [NO_GROWTH],
    tests: CONSUMERS,
  },
  {
    name: "repeats: a slow embedded consumer loses its cursor",
    breaks: ["consumers"],
    edits: [NO_GROWTH],
    tests: EMBEDDED,
  },
  {
    name: "repeats: a feed shrinks although a consumer needs it",
    breaks: ["consumers"],
    edits: [{ file: BACKLOG, find: "({ bytes }) => bytes <= room", replace: "() => true" }],
    tests: CONSUMERS,
  },
  {
    name: "repeats: a feed never shrinks again",
    edits: [{ file: BACKLOG, find: "({ bytes }) => bytes <= room", replace: "() => false" }],
    tests: CONSUMERS,
  },
  {
    name: "repeats: a consumer with rebuild stops the commands",
    edits: [{ file: BACKLOG, find: "stored.canRebuild !== true;", replace: "true;" }],
    tests: CONSUMERS,
  },
  {
    name: "repeats: a backlog has no limit",
    edits: [{ file: FORK, find: "this.#feed.findRefusal(this.#tables)", replace: "undefined" }],
    tests: CONSUMERS,
  },
  {
    name: "repeats: the limit refuses a handler's own command",
    edits: [
      { file: FORK, find: " && !listNeeded(call.command).includes(HANDLER_FEATURE)", replace: "" },
    ],
    tests: CONSUMERS,
  },
  {
    name: "repeats: a restore drops a consumer's backlog",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/archive/reading/replay.ts",
        find: "held.makeRoom(item, cursor.position);",
        replace: "",
      },
    ],
    tests: CONSUMERS,
  },
];
