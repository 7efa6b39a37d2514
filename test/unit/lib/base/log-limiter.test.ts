import { expect, test } from "vitest";
import { LogLimiter } from "../../../../src/lib/base/log-limiter.ts";

test("a key is logged once per interval, with the number of omitted lines", () => {
  const limiter = new LogLimiter(10);
  const omitted = [0, 1, 9, 10, 20].map((now) => limiter.admit(now)?.omitted);
  expect(omitted).toEqual([0, undefined, undefined, 2, 0]);
});

test("a further key waits until the oldest one has expired", () => {
  const limiter = new LogLimiter(10, 2);
  expect([0, 5, 9, 10, 14, 15].filter((now) => limiter.admit(now, `${now}`))).toEqual([
    0, 5, 10, 15,
  ]);
});
