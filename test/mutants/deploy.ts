/** Deliberate bugs in how a pod waits for its data, and in whom it lets join. */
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
    edits: [{ file, find: "logged !== undefined && mayBeUnfinished(error)", replace: "false" }],
    tests,
  },
  {
    name: "container: the clients' CA may be the nodes' CA",
    edits: [
      { file: "deploy/docker/entrypoint.sh", find: "clients.some(isTrusted)", replace: "false" },
    ],
    tests: ["test/process/deploy/container.test.ts"],
  },
];
