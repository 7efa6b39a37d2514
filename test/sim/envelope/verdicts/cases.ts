/** Generates a cluster, the way in which one of its releases differs, and what happens to it. */
import * as fc from "fast-check";

export const DIFFERENCES = [
  "tightened",
  "relaxed",
  "missing",
  "reused instance",
  "faulty snapshot",
] as const;

export type Difference = (typeof DIFFERENCES)[number] | "none";

/** In a cluster of one node, every target is that node. */
export type Target = "leader" | "follower" | "other follower" | "all";

export type Action =
  | {
      readonly type: "restart";
      readonly target: Target;
      readonly how: "crash" | "close";
      /** With `undefined`, the target stays down until the next repair. */
      readonly downMs: number | undefined;
      readonly release: "same" | "different" | "original";
    }
  /** With `undefined`, the target stays cut off until the next repair. */
  | { readonly type: "cut off"; readonly target: Target; readonly forMs: number | undefined }
  | { readonly type: "transfer" | "snapshot"; readonly target: Target }
  /** Heals the network, starts every node, and applies the remedy to those that stop. */
  | { readonly type: "repair" };

export interface Step {
  /** An order on which the releases disagree is in flight at the action, or answered this long before. */
  readonly orderBeforeMs: number | "in flight" | undefined;
  /** The nodes that are asked for a snapshot just before the action. */
  readonly backup: Target | undefined;
  readonly action: Action;
}

export interface Case {
  readonly nodes: 1 | 3;
  readonly difference: Difference;
  /** If set, a follower first changes to the different release, and these steps follow. */
  readonly mixed: readonly Step[] | undefined;
  readonly callers: number;
  readonly delayMaxMs: number;
  readonly snapshotEntries: number;
  readonly steps: readonly Step[];
}

/** Unlike `constantFrom`, this is not biased towards the first values in the first cases. */
function pick<const T>(...values: readonly T[]): fc.Arbitrary<T> {
  return fc.noBias(fc.constantFrom(...values));
}

const anyTarget = pick<Target>("leader", "leader", "follower", "other follower");

const anyRestart = fc.record({
  type: fc.constant("restart"),
  target: pick<Target>("leader", "leader", "leader", "follower", "other follower", "all"),
  how: pick("close", "crash"),
  downMs: pick(0, 0, 400, 1_500, undefined),
  release: pick("same", "different", "different", "original"),
});

const anyCut = fc.record({
  type: fc.constant("cut off"),
  target: anyTarget,
  forMs: pick(150, 1_500, 2_500, undefined),
});

const anyAction = fc.oneof(
  { weight: 6, arbitrary: anyRestart },
  { weight: 2, arbitrary: anyCut },
  { weight: 3, arbitrary: fc.record({ type: pick("transfer", "snapshot"), target: anyTarget }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("repair") }) },
);

const anyStep: fc.Arbitrary<Step> = fc.record({
  orderBeforeMs: pick<Step["orderBeforeMs"]>(undefined, "in flight", 0, 0, 30, 250),
  backup: pick<Target | undefined>(undefined, undefined, undefined, "follower", "all"),
  action: anyAction,
});

/** The leader may not have witnessed the order, and the follower that differs may succeed it. */
const anyFailover: fc.Arbitrary<Step> = fc.record({
  orderBeforeMs: pick<Step["orderBeforeMs"]>("in flight", 0, 30),
  backup: fc.constant(undefined),
  action: fc.record({
    type: fc.constant("restart"),
    target: fc.constant("leader"),
    how: fc.constant("crash"),
    downMs: pick(0, 1_500, 1_500),
    release: fc.constant("same"),
  }),
});

/** The follower that differs may be asked for a snapshot of the order, and not receive its witness. */
const anyLoneBackup: fc.Arbitrary<Step> = fc.record({
  orderBeforeMs: fc.constant(30),
  backup: fc.constant("follower"),
  action: fc.record({
    type: fc.constant("cut off"),
    target: fc.constant("follower"),
    forMs: pick(1_500, 2_500),
  }),
});

/** Independent steps would rarely combine into the last two, which are at the edge of the limits. */
const anyMixedStart = fc.oneof(
  { weight: 5, arbitrary: fc.constant(undefined) },
  { weight: 6, arbitrary: fc.constant([]) },
  { weight: 3, arbitrary: fc.tuple(anyFailover) },
  { weight: 1, arbitrary: fc.tuple(anyLoneBackup) },
);

export const anyCase: fc.Arbitrary<Case> = fc.record({
  nodes: pick(1, 3, 3, 3),
  difference: pick<Difference>("none", "none", "tightened", "relaxed", ...DIFFERENCES),
  mixed: fc.noBias(anyMixedStart),
  callers: pick(1, 2, 4),
  delayMaxMs: pick(0, 2),
  snapshotEntries: pick(100_000, 2, 10),
  steps: fc.noBias(fc.array(anyStep, { minLength: 1, maxLength: 6, size: "max" })),
});
