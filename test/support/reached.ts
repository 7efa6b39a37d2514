import { expect } from "vitest";

/** Records the branches that the cases of a property reach. */
export class Reached {
  readonly #branches = new Set<string>();

  note(branch: string): void {
    this.#branches.add(branch);
  }

  /** Returns an `afterRuns` that requires these branches of a run with at least `minRuns` cases. */
  require(minRuns: number, branches: readonly string[]): (numRuns: number) => void {
    return (numRuns) => {
      if (numRuns < minRuns) return;
      const missed = branches.filter((branch) => !this.#branches.has(branch));
      expect(missed, `not reached: ${missed.join("; ")}`).toEqual([]);
    };
  }
}
