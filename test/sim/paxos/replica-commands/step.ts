/** A step of a case, and the values from which steps are built. Each value can describe itself. */
import * as fc from "fast-check";
import type { Change } from "./callers.ts";
import { ALL_HOPS, type Who, type World } from "./world.ts";

/** A step is valid in every state, so shrinking can remove any steps from a case. */
export interface Step {
  /** What happens, in complete sentences. */
  readonly text: string;
  run(world: World): void;
}

export function defineStep<Values>(
  values: { [Name in keyof Values]: fc.Arbitrary<Values[Name]> },
  describe: (values: Values) => string,
  run: (world: World, values: Values) => void,
): fc.Arbitrary<Step> {
  return fc.tuple(fc.record<Values>(values), fc.noShrink(fc.nat())).map(([drawn, seed]) => ({
    text: describe(drawn as Values).replaceAll(/(?<=^|\. )[a-z]/g, (first) => first.toUpperCase()),
    run(world) {
      world.dice.reseed(seed);
      run(world, drawn as Values);
    },
  }));
}

export const anyNode = fc.constantFrom<Who[]>(
  1,
  2,
  3,
  4,
  5,
  "the leader",
  "the leader",
  "the leader",
  "a deposed leader",
  "the node furthest behind",
  "the latest victim",
);
export const anyGroup = fc.array(anyNode, { minLength: 1, maxLength: 2 });
export const anyFew = fc.array(anyNode, { maxLength: 2 });
export const anyProposals = fc.nat(4);
/** How far messages travel before the next step: to the end, or only a part of the way. */
export const anyHops = fc.oneof(fc.constant(ALL_HOPS), fc.nat(3), fc.nat(8));

export const anyChange = fc.oneof(
  { arbitrary: fc.constantFrom<Change[]>("grow", "shrink"), weight: 9 },
  { arbitrary: fc.constant<Change>("remove"), weight: 1 },
);

/** Only changes in one direction, or a replacement, move a quorum far from an earlier one. */
export const anyChanges = fc.oneof(
  fc.array(anyChange, { minLength: 1, maxLength: 4 }),
  fc.constantFrom<Change[][]>(
    ["grow", "grow"],
    ["shrink", "shrink"],
    ["grow", "grow", "shrink", "shrink"],
  ),
);

const CHANGES = { grow: "a promotion or a new learner", shrink: "a demotion", remove: "a removal" };

export function count(amount: number, noun: string): string {
  return `${amount} ${noun}${amount === 1 ? "" : "s"}`;
}

export function nameNodes(...nodes: readonly Who[]): string {
  return (
    nodes.map((who) => (typeof who === "number" ? `node ${who}` : who)).join(" and ") || "no node"
  );
}

export function nameWork(proposals: number, changes: readonly Change[]): string {
  return [count(proposals, "proposal"), ...changes.map((change) => CHANGES[change])].join(
    ", then ",
  );
}

export function describeHops(hops: number): string {
  return hops === ALL_HOPS ? "The exchanges finish." : `Messages travel for ${count(hops, "hop")}.`;
}
