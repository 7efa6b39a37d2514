import type { Mutant } from "./mutant.ts";

const life = ["test/sim/app/life.test.ts"] as const;
const property = ["test/sim/app/revert.property.test.ts"] as const;
const reverts = ["test/unit/machine/repairs/reverts.test.ts"] as const;
const erasure = ["test/sim/app/erasure.test.ts"] as const;

export const REPAIR_MUTANTS: readonly Mutant[] = [
  {
    name: "a revert compares only values",
    breaks: ["revert"],
    edits: [
      {
        file: "src/app/revert/later-writes.ts",
        find: 'else become("changed");',
        replace: "else return;",
      },
    ],
    tests: property,
  },
  {
    name: "a revert takes a later write for its own work",
    breaks: ["revert"],
    edits: [
      {
        file: "src/app/revert/later-writes.ts",
        find: 'else become("changed");',
        replace: 'else become(row === this.#undos.get(id)?.row ? "already-restored" : "changed");',
      },
    ],
    tests: life,
  },
  {
    name: "a repeated revert restores a row again",
    breaks: ["revert"],
    edits: [
      {
        file: "src/app/revert/later-writes.ts",
        find: 'return become("already-restored")',
        replace: 'return become("pending")',
      },
    ],
    tests: life,
  },
  {
    name: "a revert that stopped halfway does not say so",
    breaks: ["revert"],
    edits: [
      {
        file: "src/app/revert/tally.ts",
        find: "alreadyRestored === 0",
        replace: "alreadyRestored >= 0",
      },
    ],
    tests: reverts,
  },
  {
    name: "the leader overlooks a write in the feed",
    breaks: ["revert"],
    edits: [
      {
        file: "src/machine/built-ins/repair.ts",
        find: " || touchesRows(item)",
        replace: "",
      },
    ],
    tests: reverts,
  },
  {
    name: "the leader overlooks a write in a round in flight",
    breaks: ["revert"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "        this.#unapplied.push(call);\n        for",
        replace: "        for",
      },
    ],
    tests: reverts,
  },
  {
    name: "a revert outruns a consumer",
    breaks: ["revert"],
    edits: [
      {
        file: "src/app/revert/consumer-pace.ts",
        find: "if (first === undefined) return;",
        replace: "return;",
      },
    ],
    tests: reverts,
  },
  {
    name: "a correction overwrites a concurrent write",
    breaks: ["revert"],
    edits: [
      {
        file: "src/machine/built-ins/repair.ts",
        find: '=== expected ? "restored" : "changed"',
        replace: '=== expected ? "restored" : "restored"',
      },
    ],
    tests: ["test/unit/app/repairs/corrections.test.ts"],
  },
  {
    name: "old changes stay in the feed",
    breaks: ["erasure"],
    edits: [
      {
        file: "src/machine/apply.ts",
        find: "if (rows !== undefined) trimThrough(rows, through);",
        replace: "",
      },
    ],
    tests: erasure,
  },
  {
    name: "a revert overlooks the deletion of a missing row",
    breaks: ["revert"],
    edits: [
      {
        file: "src/machine/feed.ts",
        find: "if (noOpDeletes !== undefined) yield*",
        replace: "if (false) yield*",
      },
    ],
    tests: ["test/unit/machine/repairs/no-op-deletes.test.ts"],
  },
  {
    name: "a retired machine keeps its results",
    breaks: ["erasure"],
    edits: [
      {
        file: "src/app/erasure/eraser.ts",
        find: "canDrop ? planDrop",
        replace: "false ? planDrop",
      },
    ],
    tests: erasure,
  },
  {
    name: "the feed of a retired machine never expires",
    breaks: ["erasure"],
    edits: [
      {
        file: "src/app/erasure/eraser.ts",
        find: "!hasWork ||",
        replace: "true ||",
      },
    ],
    tests: erasure,
  },
  {
    name: "the files of a damaged base stay",
    breaks: ["erasure"],
    edits: [
      {
        file: "src/app/archive/writing/inventory.ts",
        find: "await this.#store.removeBefore(this.bases);",
        replace: "",
      },
    ],
    tests: erasure,
  },
  {
    name: "an idle log keeps its file",
    breaks: ["erasure"],
    edits: [
      {
        file: "src/app/erasure/log-expiry.ts",
        find: "log.endSegment();",
        replace: "",
      },
    ],
    tests: ["test/process/app/app-erasure.test.ts"],
  },
];
