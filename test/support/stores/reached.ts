import { expect } from "vitest";

/** Counts the branches that the cases of a property reach. */
export class Reached {
  readonly #counts = new Map<string, number>();

  note(branch: string): void {
    this.#counts.set(branch, (this.#counts.get(branch) ?? 0) + 1);
  }

  /** Returns an `afterRuns` that requires these branches of a run with at least `minRuns` cases. */
  require(minRuns: number, branches: readonly string[]): (numRuns: number) => void {
    return (numRuns) => {
      if (numRuns < minRuns) return;
      expect(
        branches.filter((branch) => !this.#counts.has(branch)),
        "not reached",
      ).toEqual([]);
    };
  }
}
