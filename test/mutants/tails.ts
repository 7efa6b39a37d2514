import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/app/archive/tails.property.test.ts"] as const;

export const TAIL_MUTANTS: readonly Mutant[] = [
  {
    name: "tail: an idle machine blocks it",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/run.ts",
        find: "copier.flush(mark)",
        replace: "copier.flush()",
      },
    ],
    tests,
  },
  {
    name: "tail: a flush counts although a machine's record is missing",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/tails.ts",
        find: "present === changes",
        replace: "present <= changes",
      },
    ],
    tests,
  },
  {
    name: "tail: a command is applied beyond another machine's last one",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/tails.ts",
        find: "item.timestamp > limit",
        replace: "limit === 0n",
      },
    ],
    tests,
  },
  {
    name: "tail: it continues after a change of the machines",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/tails.ts",
        find: "mark !== undefined && mark.scope !== this.#scope",
        replace: "false",
      },
    ],
    tests,
  },
  {
    name: "tail: a new machine's folder does not end it",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/tails.ts",
        find: "(await hasLaterFeed(base, sources))",
        replace: "false",
      },
    ],
    tests,
  },
  {
    name: "tail: the commands that it leaves out are not reported",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/reading/replay.ts",
        find: "this.#notes.warnings.add(unrestorable)",
        replace: "void 0",
      },
    ],
    tests,
  },
];
