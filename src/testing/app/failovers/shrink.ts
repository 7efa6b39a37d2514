/**
 * Shrinks a plan by dropping calls and faults. Each try runs a cluster, and fast-check would spend
 * most of its tries on the details of calls that the failure does not need.
 */
import type { Plan } from "./plans.ts";

/** A limit in real time would make the reported case depend on the speed of the machine. */
const TRIES_MAX = 60;

/**
 * Drops ever smaller groups of calls and faults, until the failure needs each remaining one.
 * @param fails runs a plan. The last one for which it returns true is the smallest.
 */
export async function shrink(
  plan: Plan,
  fails: (smaller: Plan) => Promise<boolean>,
): Promise<void> {
  let kept = listIds(plan);
  let size = Math.ceil(kept.length / 2);
  let tries = 0;
  while (size > 0) {
    const lengthBefore = kept.length;
    // Dropping from the end leaves the timing of all earlier rounds as it was.
    for (let end = kept.length; end > 0; end -= size) {
      const fewer = [...kept.slice(0, Math.max(end - size, 0)), ...kept.slice(end)];
      if (fewer.length === 0) continue;
      if (await fails(keepOnly(plan, fewer))) kept = fewer;
      tries += 1;
      if (tries === TRIES_MAX) return;
    }
    if (size === 1 && kept.length === lengthBefore) break;
    size = Math.ceil(Math.min(size, kept.length) / 2);
  }
}

/** Returns the plan with only these calls and faults, and without empty rounds. */
export function keepOnly({ seed, rounds }: Plan, ids: readonly string[]): Plan {
  const isKept = ({ id }: { readonly id: string }) => ids.includes(id);
  const smaller = rounds.map(({ faults, requests }) => ({
    faults: faults.filter(isKept),
    requests: requests.filter(isKept),
  }));
  return { seed, rounds: smaller.filter((each) => each.faults.length + each.requests.length > 0) };
}

export function listIds({ rounds }: Plan): readonly string[] {
  return rounds.flatMap(({ faults, requests }) => [...faults, ...requests].map(({ id }) => id));
}
