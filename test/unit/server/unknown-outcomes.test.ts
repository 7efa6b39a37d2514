import { expect, test } from "vitest";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { notApplied } from "../../../src/server/shared/answer.ts";

// A client retries after "not leader", which would allocate a second block.
test.each([
  ["closed", Status.UNAVAILABLE],
  ["snapshot", Status.UNAVAILABLE],
  ["unavailable", Status.UNAVAILABLE],
  ["storage", Status.INTERNAL],
] as const)('an unknown outcome (%s) is not reported as "not leader"', (reason, code) => {
  expect(notApplied({ type: "unknown", reason }, "")).toEqual({
    ok: false,
    failure: { code, details: `${reason} (the outcome is unknown)` },
  });
});
