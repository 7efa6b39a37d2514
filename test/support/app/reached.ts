import { expect } from "vitest";

/** The number of cases from which every seed must reach every situation. */
const CASES_MIN = 60;

/** Records the situations that the cases of a property have reached. */
export function trackSituations<const Name extends string>(...names: readonly Name[]) {
  const missing = new Set(names);
  return {
    reach: (name: Name): void => void missing.delete(name),
    afterRuns(numRuns: number): void {
      if (numRuns >= CASES_MIN) expect([...missing], "situations that no case reached").toEqual([]);
    },
  };
}
