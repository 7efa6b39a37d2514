/**
 * Tests that depend on seeds run in two strengths: briefly and with a fixed seed in `npm test`, and
 * in full everywhere else.
 */

/** Set by `vitest.config.ts` for `npm test`. */
export const isQuick = process.env["TEST_TIER"] === "quick";

/** Set by `npm run nightly`, which runs every test file that reads it with all repetitions. */
export const isNightly = process.env["ALL_REPETITIONS"] === "true";

/** Options of every test whose work depends on `isQuick`: `npm run verify` repeats only those. */
export const SEEDED = { tags: ["seeded"] };

/** The seeds 1 to `count`, or only the first in `npm test`. */
export function seedsUpTo(count: number): readonly number[] {
  return Array.from({ length: isQuick ? 1 : count }, (_, index) => index + 1);
}
