import { expect, test } from "vitest";
import { Backoff } from "../../../../src/lib/base/backoff.ts";

const take = (backoff: Backoff, length: number) => Array.from({ length }, () => backoff.next());

test("a backoff doubles up to its maximum, and starts again after a reset", () => {
  const backoff = new Backoff({ baseMs: 25, maxMs: 250 });
  expect(take(backoff, 6)).toEqual([25, 50, 100, 200, 250, 250]);
  backoff.reset();
  expect(backoff.delayMs).toBe(25);
  expect(take(backoff, 2)).toEqual([25, 50]);
});

test("a backoff stays at its maximum after more doublings than a number can represent", () => {
  expect(take(new Backoff({ baseMs: 25, maxMs: 250 }), 2_000).at(-1)).toBe(250);
});
