/** Deliberate bugs that let a misspelt option or variable go unnoticed. */
import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/unknown-options.test.ts"] as const;

export const OPTION_MUTANTS: readonly Mutant[] = [
  {
    name: "options: an unknown option is ignored",
    edits: [
      {
        file: "src/lib/base/known-options.ts",
        find: "if (Object.hasOwn(known, name))",
        replace: "if (true)",
      },
    ],
    tests,
  },
  {
    name: "options: a string counts as no options",
    edits: [
      {
        file: "src/lib/base/known-options.ts",
        find: "if (options === undefined)",
        replace: 'if (typeof options !== "object")',
      },
    ],
    tests,
  },
  {
    name: "options: a replayed refusal follows the new rules",
    edits: [
      {
        file: "src/machine/transaction.ts",
        find: "caller.isReplay ? throwRefusal : refuse",
        replace: "refuse",
      },
    ],
    tests,
  },
  {
    name: "options: a server only warns of an unknown variable",
    edits: [
      {
        file: "src/cli/main.ts",
        find: "unknown.length > 0 && runsServer(args)",
        replace: "!runsServer",
      },
    ],
    tests: ["test/unit/cli/environment.test.ts"],
  },
];
