/** Deliberate bugs that make the status permit a stop which ends the service. */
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
];
