/**
 * The properties of Multi-Paxos.
 *
 *     npm run properties -- replica-commands
 *     npm run mutants -- --only replicas:   # plant bugs that it must find
 *
 * A case runs up to five real replicas through up to 24 steps, with membership changes, snapshots,
 * reads, restarts, wrong disks and old messages. After every turn, it compares what each node
 * believes with its evidence. The faults then end, and the cluster must converge and answer every
 * request. Set `TRACE_LINES=500` to see more events of a failure.
 *
 * The other properties have the same steps and checks. The cases of the second consist mostly of
 * leaders whose entries reach only a minority, and those of the third of leaders that return to
 * compacted logs with open proposals.
 *
 * A case is an array instead of `fc.commands`, because every step is valid in every state, and an
 * array replays from its path alone. When a bug survives, add the missing condition or rule to
 * `replica-commands/`, instead of that bug's schedule.
 *
 * The cases have no transport, storage engine or forming, so they do not cover duplicate processes
 * (I2). They do not reach a staged entry that contradicts another promiser's fact (P6).
 */
import * as fc from "fast-check";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";
import { anyAbsenceCase, anyCase, anySuccessionCase, runCase } from "./replica-commands/cases.ts";
import { Coverage } from "./replica-commands/coverage.ts";
import { ABORTED_THEN_DECIDED, LOST_TRACK } from "./replica-commands/rules/watched.ts";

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

/** About one case in ten reaches each mark. */
const SUCCESSION_RUNS = 100;
const reached = new Reached();

property(
  "a proposal's outcome stays true while successive leaders remove and restore its entry",
  fc.property(anySuccessionCase, (drawn) => {
    for (const mark of runCase(drawn)) reached.note(mark);
  }),
  {
    runs: 250,
    quickRuns: SUCCESSION_RUNS,
    coreRuns: 5,
    afterRuns: reached.require(SUCCESSION_RUNS, [ABORTED_THEN_DECIDED]),
  },
);

const ABSENCE_RUNS = 100;
const inAbsences = new Reached();

property(
  "a proposal that any node applies is never refused, however its node loses track of it",
  fc.property(anyAbsenceCase, (drawn) => {
    for (const mark of runCase(drawn)) inAbsences.note(mark);
  }),
  {
    runs: 250,
    quickRuns: ABSENCE_RUNS,
    coreRuns: 5,
    afterRuns: inAbsences.require(ABSENCE_RUNS, Object.values(LOST_TRACK)),
  },
);
