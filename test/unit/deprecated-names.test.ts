/** Released names that have a new spelling still mean the same thing. */
import { expect, expectTypeOf, test } from "vitest";
import type * as client from "../../src/client/index.ts";
import * as root from "../../src/index.ts";
import * as monitoring from "../../src/server/monitoring/index.ts";
import * as testing from "../../src/testing/index.ts";

test.each([
  ["refusalText", root.refusalText, root.describeRefusal],
  ["SERIES", monitoring.SERIES, monitoring.METRICS],
  ["checkReigns", testing.checkReigns, testing.checkEpochOrder],
  ["failuresText", testing.failuresText, testing.formatFailures],
  ["historyText", testing.historyText, testing.formatHistory],
  ["stepsText", testing.stepsText, testing.formatSteps],
  ["traceText", testing.traceText, testing.formatTraceEvent],
])("%s is still exported", (_, deprecated, current) => {
  expect(deprecated).toBeDefined();
  expect(deprecated).toBe(current);
});

// The compiler checks the types.
expectTypeOf<client.Bound>().toEqualTypeOf<client.TimeBound>();
expectTypeOf<testing.LeaseGrant>().toEqualTypeOf<testing.RecordedLeaseGrant>();
expectTypeOf<testing.ReignAnswer>().toEqualTypeOf<testing.EpochAnswer>();
expectTypeOf<testing.ReignViolation<testing.EpochAnswer>>().toEqualTypeOf<
  testing.EpochViolation<testing.EpochAnswer>
>();
expectTypeOf<root.LeaseGrant>().toEqualTypeOf<client.LeaseGrant>();
expectTypeOf<root.ClaimOptions>().toEqualTypeOf<client.ClaimOptions>();
