import type { Mutant } from "./mutant.ts";

const NODE = ["test/unit/app/backlogs.test.ts"] as const;
const ROUNDS = ["test/unit/machine/backlog.property.test.ts"] as const;
const EMBEDDED = ["test/unit/app/embedded/backlogs.test.ts"] as const;
const ARCHIVE = ["test/unit/app/archive/backlogs.test.ts"] as const;

export const BACKLOG_MUTANTS: readonly Mutant[] = [
  {
    name: "backlog: the feed never grows",
    breaks: ["consumers"],
    edits: [
      { file: "src/machine/fork.ts", find: "...(grown && { feed: grown })", replace: "...{}" },
    ],
    tests: NODE,
  },
  {
    name: "backlog: a migration pushes out a held change",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/leader/rounds.ts",
        find: "this.#planMigrationRoom(to.version) ?? before.feed",
        replace: "before.feed",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: a release without the feed drops it",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/machine/backlog.ts",
        find: "return findHeld(tables) === undefined;",
        replace: "return true;",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: a cursor that is ahead of the leader holds nothing",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/machine/feed-draft.ts",
        find: "isAhead ? head : undefined",
        replace: "undefined",
      },
    ],
    tests: ROUNDS,
  },
  {
    name: "backlog: a cursor that its round stores holds nothing",
    breaks: ["consumers"],
    edits: [
      { file: "src/machine/fork.ts", find: "this.#changed.has(CONSUMERS_TABLE)", replace: "false" },
    ],
    tests: ROUNDS,
  },
  {
    name: "backlog: handled changes still count",
    edits: [
      {
        file: "src/machine/backlog.ts",
        find: " - measureBetween(feed, known.cursor.position, cursor.position)",
        replace: "",
      },
    ],
    tests: ROUNDS,
  },
  {
    name: "backlog: a consumer with rebuild holds the feed",
    edits: [
      { file: "src/machine/backlog.ts", find: "stored.canRebuild !== true", replace: "true" },
    ],
    tests: NODE,
  },
  {
    name: "backlog: the limit refuses nothing",
    edits: [{ file: "src/machine/feed-draft.ts", find: "bytes < limit", replace: "true" }],
    tests: NODE,
  },
  {
    name: "backlog: a round overshoots the limit",
    edits: [
      {
        file: "src/machine/feed-draft.ts",
        find: "held.bytes + this.#measureAdded()",
        replace: "held.bytes",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: the limit refuses built-in commands",
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "isBuiltIn(command) ? undefined : this.#feed",
        replace: "this.#feed",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: the feed takes all of the room",
    edits: [
      {
        file: "src/machine/backlog.ts",
        find: "Math.min(GROWTH * needed, limitBytes)",
        replace: "GROWTH * needed",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: a handler's call is not exempt",
    edits: [
      {
        file: "src/machine/fork.ts",
        find: " && !listNeeded(call.command).includes(HANDLER_FEATURE)",
        replace: "",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: a handler's signal is not recognised",
    edits: [
      {
        file: "src/app/consumers/delivery.ts",
        find: "signal === this.#context.signal || ",
        replace: "",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: a handler's refused call is not sent again",
    edits: [
      {
        file: "src/app/consumers/handler-calls.ts",
        find: "!isFeedFull(error) || ",
        replace: "true || ",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: two full machines wait for each other",
    edits: [
      {
        file: "src/app/consumers/handler-calls.ts",
        find: "each === target || each.isFull",
        replace: "each === target",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: every machine's handler is exempt",
    edits: [
      {
        file: "src/app/consumers/handler-calls.ts",
        find: "each === target || each.isFull",
        replace: "true",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: the status measures against the retention",
    edits: [
      {
        file: "src/app/consumers/consumers.ts",
        find: "isHeld ? limit : retention",
        replace: "retention",
      },
    ],
    tests: NODE,
  },
  {
    name: "backlog: an embedded feed has no limit",
    edits: [
      { file: "src/app/embedded/rounds.ts", find: "feedLimit: consumers.feedLimit,", replace: "" },
    ],
    tests: EMBEDDED,
  },
  {
    name: "backlog: a follower removes the leader's running consumer",
    breaks: ["consumers"],
    edits: [
      { file: "src/app/embedded/rounds.ts", find: "consumers.isOpen(each)", replace: "false" },
    ],
    tests: EMBEDDED,
  },
  {
    name: "backlog: a replay drops held changes",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/app/archive/reading/replay.ts",
        find: "held.makeRoom(item, cursor.position);",
        replace: "",
      },
    ],
    tests: ARCHIVE,
  },
  {
    name: "backlog: an old backup holds without a limit",
    edits: [
      {
        file: "src/app/archive/reading/held-changes.ts",
        find: "feed.retentionBytes <= this.#limitBytes",
        replace: "true",
      },
    ],
    tests: ARCHIVE,
  },
  {
    name: "backlog: a restore forgets that a consumer can rebuild",
    edits: [
      {
        file: "src/machine/built-ins/cursors.ts",
        find: "claim: 0n }, canRebuild)",
        replace: "claim: 0n }, false)",
      },
    ],
    tests: ARCHIVE,
  },
];
