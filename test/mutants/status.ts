/** Deliberate bugs that make the status permit a stop which ends the service, or reveal data. */
import type { Mutant } from "./mutant.ts";

const FINDINGS = "src/server/findings/";
const tests = ["test/sim/cli/verdict.property.test.ts"] as const;

export const STATUS_MUTANTS: readonly Mutant[] = [
  {
    name: "status: learners count as voters",
    edits: [
      {
        file: `${FINDINGS}verdict.ts`,
        find: "members.filter(({ isVoter }) => isVoter)",
        replace: "members",
      },
    ],
    tests,
  },
  {
    name: "status: voters count although they are out of sync",
    edits: [
      {
        file: `${FINDINGS}verdict.ts`,
        find: "voters.filter(({ isInSync }) => isInSync)",
        replace: "voters",
      },
    ],
    tests,
  },
  {
    name: "status: links between followers are ignored",
    edits: [
      {
        file: `${FINDINGS}verdict.ts`,
        find: "!isCut(first, other) && !isCut(other, first)",
        replace: "true",
      },
    ],
    tests,
  },
  {
    name: "status: a disk that is too slow for an election counts",
    edits: [
      {
        file: `${FINDINGS}disk.ts`,
        find: "if (flushMs <= limitMs) return [];",
        replace: "return [];",
      },
    ],
    tests,
  },
  {
    name: "status: a server that sends no findings counts as healthy",
    edits: [
      {
        file: "src/cli/remote/check-release.ts",
        find: "if (findings !== undefined) return findings;",
        replace: "return findings ?? { items: [] };",
      },
    ],
    tests: ["test/unit/cli/status-health.test.ts"],
  },
  {
    name: "status: the monitoring port quotes exceptions",
    edits: [
      {
        file: "src/server/monitoring/status-watch.ts",
        find: "concealExceptions(this.#server.readings())",
        replace: "this.#server.readings()",
      },
    ],
    tests: ["test/process/server/access/concealed-status.test.ts"],
  },
  {
    name: "status: a loopback port answers for any name",
    edits: [
      { file: "src/lib/net/host-header.ts", find: "!isLoopbackHost(boundIp)", replace: "true" },
    ],
    tests: ["test/process/server/http/host-names.test.ts"],
  },
];
