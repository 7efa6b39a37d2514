/** What `npm run bench -- soak` calls flat. */
import { expect, test } from "vitest";
import { growthOf, type Sample } from "../../../../bench/support/soak/growth.ts";

const MIB = 1024 * 1024;

/** Twelve samples, 10,000 requests apart: 20 MiB, and what `more` adds to them. */
const samplesOf = (more: (requests: number, index: number) => number): readonly Sample[] =>
  Array.from({ length: 12 }, (_, index) => {
    const requests = 10_000 * index;
    return { requests, value: 20 * MIB + more(requests, index) };
  });

test("neither warm-up nor an outlier counts as growth", () => {
  const warmingUp = samplesOf((requests) => Math.min(requests, 40_000) * 1_000);
  expect(growthOf(warmingUp)).toEqual({ perRequest: 0, inAll: 0 });
  for (const at of [4, 8, 11]) {
    expect(growthOf(samplesOf((_, index) => (index === at ? 10 * MIB : 0))).inAll).toBe(0);
  }
});

test("detects a leak per request despite noisy samples", () => {
  const varying = (index: number): number => ((index * 7) % 5) * 100_000;
  expect(growthOf(samplesOf((_, index) => varying(index))).inAll).toBeLessThan(MIB / 4);
  const leaking = growthOf(samplesOf((requests, index) => 100 * requests + varying(index)));
  expect(leaking.inAll).toBeGreaterThan(MIB / 2);
  expect(leaking.perRequest).toBeGreaterThan(80);
  expect(leaking.perRequest).toBeLessThan(120);
});
