/** Deliberate bugs in how a pod waits for its data. */
import type { Mutant } from "./mutant.ts";

const file = "src/cli/serve/wait-for-data.ts";
const tests = ["test/process/deploy/first-start.test.ts"] as const;

export const DEPLOY_MUTANTS: readonly Mutant[] = [
  {
    name: "container: a waiting pod ignores SIGTERM",
    edits: [{ file, find: "exitIfSignalled();", replace: "" }],
    tests,
  },
  {
    name: "container: a waiting pod exits while `tsoracle init` holds the lock",
    edits: [
      {
        file,
        find: 'return error.code === "TSO_LOCKED" ||',
        replace: 'return (hasWaited && error.code === "TSO_LOCKED") ||',
      },
    ],
    tests,
  },
];
