/** How much work a test does, which depends on the command that runs it. */

/** Set by `vitest.config.ts` for `npm test` and `npm run properties`. */
export const isQuick = process.env["TEST_TIER"] === "quick";

/** True in `npm test`, but not in `npm run properties`. Vitest sets `MODE` from `--mode`. */
export const isCore = process.env["MODE"] === "quick";

/** Set by `npm run nightly`, which runs every test file that imports this module. */
export const isNightly = process.env["ALL_REPETITIONS"] === "true";

/** Returns the variations of a test in `nightly`, and none in other runs. */
export function nightlyOnly<const T>(...variations: readonly T[]): readonly T[] {
  return isNightly ? variations : [];
}

/** Returns the seeds 1 to `count` in `nightly`, and the first third of them in other runs. */
export function seedsUpTo(count: number): readonly number[] {
  return Array.from({ length: isNightly ? count : Math.ceil(count / 3) }, (_, index) => index + 1);
}
