import { setTimeout as delay } from "node:timers/promises";
import type { Prng } from "../../../src/lib/base/prng.ts";
import type { ArmedNode, SiteCount } from "../processes/programs/failing-node.ts";

export interface Outcome extends SiteCount {
  /** From the end of the failure until clients got answers again. */
  readonly servedAgainMs: number;
}

/** A site that is not reached within this time counts as unreachable. Every trigger takes less. */
const REACH_MS = 20_000;
/** How long a failure that happens with a probability stays armed after its first time. */
const SPELL_MS = 300;
const STALL_MS = { least: 100, most: 600 } as const;
/**
 * Probability that a stalled process is killed. It tests that no answer was sent before the step at
 * which the process stalls.
 */
export const KILL_STALLED = 0.4;
/** Enough for an election, a start of a process and the clients' retries on a busy machine. */
const RECOVERY_MS = 30_000;

/**
 * Waits until the failure has happened on one of these nodes, and lets it last a while.
 * @returns whether it happened
 */
export async function waitForFailure(armed: readonly ArmedNode[], prng: Prng): Promise<boolean> {
  const endsAt = performance.now() + REACH_MS;
  while (!armed.some(({ hasHappened }) => hasHappened)) {
    if (performance.now() > endsAt) return false;
    await delay(10);
  }
  const { action, chance } = armed[0]?.failure ?? {};
  if (action === "stall") await delay(STALL_MS.least + prng.below(STALL_MS.most - STALL_MS.least));
  if (chance !== undefined) await delay(SPELL_MS);
  return true;
}

/**
 * @returns the duration of `progress`, in ms
 * @throws Error if that exceeds `RECOVERY_MS`
 */
export async function timed(progress: () => Promise<void>): Promise<number> {
  const began = performance.now();
  await progress();
  const tookMs = performance.now() - began;
  if (tookMs > RECOVERY_MS) {
    throw new Error(
      `clients got answers only ${Math.round(tookMs)} ms after the failure, not within ${RECOVERY_MS} ms`,
    );
  }
  return tookMs;
}
