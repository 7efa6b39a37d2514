/** An application's exceptions may quote rows, so what everyone may read must not contain them. */
import { inspect } from "node:util";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { CodedProblem, LogStatus } from "../../../src/log-status.ts";
import { concealExceptions } from "../../../src/server/rpc/concealed-status.ts";
import { property } from "../../support/property.ts";
import { logStatus, serverReadings } from "../../support/readings.ts";

const SECRET = "SECRET";

const exception = fc
  .array(fc.constantFrom(SECRET, ": ", "\n", "a", "$&"), { maxLength: 5 })
  .map((parts) => parts.join(""));

/** Returns the status of a node whose migration and consumers fail. */
function createLog(migration: string, errors: readonly string[], hasCodes: boolean): LogStatus {
  const consumers = errors.map((error, index) => {
    return { name: `c${index}`, lag: 1, lagMs: 1, retentionUsed: 0, isLost: false, error };
  });
  const coded: CodedProblem[] = [
    { code: "migration-failed", problem: `the migration failed: ${migration}` },
    ...errors.map(
      (error): CodedProblem => ({
        code: "consumer-stalled",
        problem: `it cannot continue: ${error}`,
      }),
    ),
  ];
  const problems = coded.map(({ problem }) => problem);
  const machine = {
    name: "crm",
    version: 1,
    releaseVersion: 2,
    inactiveCommands: [],
    waitingFor: [],
    canDropPrevious: false,
    rows: {},
    differsFrom: [],
    consumers,
    problems,
  };
  const memory = { stateBytes: 0, maxStateBytes: 1, warningBytes: 1 };
  const application = { isReady: true, memory, commands: [], problems: coded };
  return logStatus({
    problems,
    machines: [machine],
    application: hasCodes ? application : undefined,
  });
}

property(
  "concealed readings name each failure, but quote no exception",
  fc.property(
    fc.record({
      migration: exception,
      errors: fc.array(exception, { maxLength: 3 }),
      lastFault: exception,
      hasCodes: fc.boolean(),
    }),
    ({ migration, errors, lastFault, hasCodes }) => {
      const log = createLog(migration, errors, hasCodes);
      const concealed = concealExceptions(serverReadings({ log, lastFault }));
      expect(inspect(concealed, { depth: 9 })).not.toContain(SECRET);
      const problems = concealed.findings?.map(({ problem }) => problem.split(":")[0]);
      expect(problems).toContain("the migration failed");
      expect(problems?.filter((each) => each === "it cannot continue")).toHaveLength(errors.length);
    },
  ),
  { runs: 500 },
);

test("the exception with which a hand-written machine has stopped its node is concealed", () => {
  const log = logStatus({ role: "stopped", lastFault: SECRET });
  const concealed = concealExceptions(serverReadings({ serving: false, log, lastFault: SECRET }));
  expect(inspect(concealed, { depth: 9 })).not.toContain(SECRET);
});

test.each([
  { log: logStatus({ problems: [`append() failed: ${SECRET}`] }) },
  {
    log: logStatus({ problems: [`a snapshot failed: ${SECRET}`] }),
    lastFault: `take-over: a snapshot failed: ${SECRET}`,
  },
  { waitingLimits: `the driver failed: ${SECRET}` },
  { waitingReuse: `the driver failed: ${SECRET}` },
])("the exception of a custom log is concealed (%#)", (given) => {
  const concealed = inspect(concealExceptions(serverReadings(given)), { depth: 9 });
  expect(concealed).not.toContain(SECRET);
  expect(concealed).toContain(" failed: ");
});

test("a running server without an application shows its last fault", () => {
  const readings = serverReadings({ log: logStatus(), lastFault: "epoch 3 has ended" });
  expect(concealExceptions(readings)).toEqual(readings);
});
