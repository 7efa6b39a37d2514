/** The property of Multi-Paxos. docs/internals/testing.md describes its cases and checks. */
import fc from "fast-check";
import { property } from "../../support/property.ts";
import { anyCase, runCase } from "./replica-commands/cases.ts";
import { Coverage } from "./replica-commands/coverage.ts";

const coverage = new Coverage();

property(
  "replicas follow the protocol under faults and changes of members, and a healed cluster makes progress",
  fc.property(anyCase, (drawn) => coverage.record(() => runCase(drawn))),
  {
    runs: 1_000,
    quickRuns: 400,
    coreRuns: 25,
    timeoutMs: 900_000,
    afterRuns: (cases) => coverage.check(cases),
  },
);
