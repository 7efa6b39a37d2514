/** Warms sides up by a number of calls, so that a slow machine leaves them no colder. */
import type { Load, Side } from "./sides.ts";

/** The default of `--warm-up`, and the least with which results are published. */
export const WARM_UP_CALLS = 20_000;

type Stage = Omit<Load, "seconds"> & {
  /** The number of calls, as a share of `--warm-up`. */
  readonly share: number;
};

const CONCURRENT: Stage = { callers: 64, share: 1 };
/** Most code runs once per batch, and concurrent callers form few batches. */
const SINGLE: Stage = { callers: 1, share: 1 / 2 };
/** With a delay between the nodes, a single caller would take minutes. */
const ARRIVALS: Stage = { callers: 64, perSecond: 2_000, share: 1 / 2 };
/** More callers would only slow a contended key down, and etcd and PostgreSQL are compiled ahead. */
const CONTENDED: Stage = { callers: 1, share: 1 / 20 };
/** The calls are counted after each run of this duration. */
const STEP_SECONDS = 1;

const completed = new WeakMap<Side, Set<Stage>>();

/** Prepares `side` for `load`. A side goes through each stage only once. */
export async function warmUp(
  side: Side,
  load: Omit<Load, "seconds">,
  calls: number,
): Promise<void> {
  const done = completed.get(side) ?? new Set();
  completed.set(side, done);
  for (const stage of selectStages(side, load)) {
    if (done.has(stage)) continue;
    const { callers, perSecond, share } = stage;
    for (let made = 0; made < calls * share;) {
      made += (await side.measure({ callers, perSecond, seconds: STEP_SECONDS })).calls;
    }
    done.add(stage);
  }
}

function selectStages({ kind }: Side, load: Omit<Load, "seconds">): readonly Stage[] {
  if (kind === "floor") return [];
  if (kind === "contended") return [CONTENDED];
  if (load.perSecond !== undefined) return [CONCURRENT, ARRIVALS];
  return load.callers === 1 ? [CONCURRENT, SINGLE] : [CONCURRENT];
}
