import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type LeaseReport,
  simulateLeases,
  simulateTurns,
} from "../../support/client/lease-simulation.ts";
import { property } from "../../support/property.ts";
import { isNightly } from "../../support/seeds.ts";

/**
 * A long TTL exceeds a waiter's 30-second call. Outages are both shorter and longer than a call.
 */
const SETUPS = [
  { keeps: "file", length: "short", ttls: [1_000, 3_000], faults: 20, quickRuns: 12, runs: 20 },
  { keeps: "file", length: "long", ttls: [40_000, 60_000], faults: 10, quickRuns: 2, runs: 3 },
  { keeps: "log", length: "short", ttls: [1_000, 3_000], faults: 15, quickRuns: 1, runs: 3 },
] as const;

for (const { keeps, length, ttls, faults, quickRuns, runs } of SETUPS) {
  const reports: LeaseReport[] = [];
  property(
    `with a ${keeps} and ${length} leases, exclusive holders never overlap, tokens rise, and take-overs succeed`,
    fc.property(
      fc.noShrink(fc.noBias(fc.nat())),
      fc.constantFrom<number[]>(...ttls),
      async (seed, ttlMs) => {
        const report = await simulateLeases(seed, keeps, { ttlMs, faults });
        expect(report.violations).toEqual([]);
        reports.push(report);
      },
    ),
    {
      runs: isNightly ? 3 * runs : runs,
      quickRuns,
      afterRuns: () => expectCoverage(reports, faults, keeps),
    },
  );
}

test("a function that finishes while its process is suspended starts no renewals", async () => {
  const report = await simulateLeases(2_048_169_927, "file", { ttlMs: 40_000, faults: 10 });
  expect(report).toMatchObject({ violations: [], restores: 1 });
});

function expectCoverage(
  reports: readonly LeaseReport[],
  faultsPerCase: number,
  keeps: string,
): void {
  const outcomes = reports.flatMap((report) => report.outcomes);
  if (reports.length >= 2) expect(outcomes).toContain("returned");
  const diskFaults = reports.reduce((sum, report) => sum + report.diskFaults, 0);
  if (reports.length * faultsPerCase >= 45) expect(diskFaults, "disk faults").toBeGreaterThan(0);
  // Every setup has at least nine cases in `nightly`.
  if (reports.length < 9) return;
  if (keeps === "file") expect(reports.map(({ restores }) => restores)).toContain(1);
  if (faultsPerCase > 10) expect(reports.some(({ spareEpochs }) => spareEpochs > 0)).toBe(true);
  for (const each of ["aborted", "TSO_LEASE_LOST", "TSO_LEASE_HELD"]) {
    expect(outcomes).toContain(each);
  }
  expect(
    reports.some(({ repeats }) => repeats > 0),
    "a grant is repeated",
  ).toBe(true);
}

for (const keeps of ["log", "file"] as const) {
  let allStalls = 0;
  property(
    `with a ${keeps}, no worker has two turns while another waits`,
    fc.property(fc.noShrink(fc.noBias(fc.nat())), async (seed) => {
      const { most, stalls } = await simulateTurns(seed, keeps);
      expect(most).toBe(1);
      allStalls += stalls;
    }),
    { runs: 5, afterRuns: () => expect(allStalls > 0, "a stall").toBe(keeps === "file") },
  );
}
