/**
 * An operator starts, kills, initialises and misplaces a deployment in any order, and interrupts its
 * imports. `Deployment` checks that no number is granted twice without a second initialisation, and
 * that the deployment serves once the mistakes are corrected.
 */
import * as fc from "fast-check";
import { anyProcessFaults } from "../../../support/disk/process-faults.ts";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";
import { type Cut, Deployment, type Kind, type Step, type Way } from "./deployment.ts";

const anyCut: fc.Arbitrary<Cut> = fc.record({
  operations: fc.oneof(fc.nat(12), fc.nat(70)),
  end: fc.constantFrom("kill", "drops", "tears"),
  seed: fc.noShrink(fc.nat()),
});
const sometimesCut = fc.oneof(fc.constant(undefined), fc.constant(undefined), anyCut);
const seldom = fc.constantFrom(false, false, false, true);
const anyWay = fc.constantFrom<Way[]>("before the start", "after the start", "option");

const MARKS = [
  "a first start is interrupted",
  "a first start is repeated",
  "a start without data grants nothing",
  "an option that was left on is refused",
  "init is refused next to data",
  "init of the wrong kind",
  "a second initialisation repeats a number",
  "an import is interrupted and repeated",
  "the numbers continue at the right location",
];
const CLUSTER_MARKS = [
  "init next to a waiting node",
  "init on the wrong node",
  "an empty node joins",
];

defineProperty("a single server", "file", MARKS);
defineProperty("a cluster of one node", "lone node", MARKS);
defineProperty("a cluster of three nodes", "three nodes", [...MARKS, ...CLUSTER_MARKS]);

function defineProperty(name: string, kind: Kind, marks: readonly string[]): void {
  const reached = new Reached();
  const ids = kind === "three nodes" ? [1, 2, 3] : [1];
  const anyCase = fc.record({
    joins: kind === "file" ? fc.constant(false) : fc.boolean(),
    way: anyWay,
    // Only an empty location accepts the wrong `init`, and later steps seldom meet one.
    mistakes: fc.oneof(
      { weight: 5, arbitrary: fc.constant([]) },
      { weight: 1, arbitrary: fc.tuple(anyInit(ids, fc.boolean())) },
    ),
    opening: anyOpening(ids),
    steps: fc.oneof(
      { weight: 1, arbitrary: fc.constant([]) },
      { weight: 5, arbitrary: fc.array(anyStep(ids), { maxLength: 12, size: "max" }) },
    ),
  });
  property(
    `${name} repeats no number unless it is initialised again, and serves in the end`,
    fc.property(fc.noBias(anyCase), async ({ joins, way, mistakes, opening, steps }) => {
      const deployment = new Deployment({ kind, ids, joins }, reached);
      try {
        for (const step of [...mistakes, ...opening, ...steps]) await deployment.perform(step);
        await deployment.finish(way);
      } finally {
        await deployment.end();
      }
    }),
    { runs: 100, quickRuns: 40, afterRuns: reached.require(40, marks) },
  );
}

/** A correct first start, which may be interrupted. Random steps alone would seldom achieve one. */
function anyOpening(ids: readonly number[]): fc.Arbitrary<readonly Step[]> {
  return fc.tuple(anyWay, sometimesCut, seldom).map(([way, cut, cutsInit]) => {
    const init = { type: "init", on: 1, isWrongKind: false } as const;
    const start = { type: "start", on: ids, addsOption: way === "option", cut } as const;
    if (way === "option") return [start];
    const steps: Step[] = [
      { ...init, cut: cutsInit ? cut : undefined },
      { ...start, cut: cutsInit ? undefined : cut },
    ];
    return way === "before the start" ? steps : steps.toReversed();
  });
}

function anyInit(ids: readonly number[], isWrongKind: fc.Arbitrary<boolean>): fc.Arbitrary<Step> {
  const on = fc.constantFrom(1, ...ids);
  return fc.record({ type: fc.constant("init" as const), on, isWrongKind, cut: sometimesCut });
}

function anyStep(ids: readonly number[]): fc.Arbitrary<Step> {
  const on = fc.oneof(fc.constant(ids), fc.subarray([...ids], { minLength: 1 }));
  const of = <T extends Step["type"]>(type: T) => fc.constant(type);
  const to = fc.constantFrom("wrong path", "empty directory", "erased log", "home");
  return fc.oneof(
    {
      weight: 4,
      arbitrary: fc.record({ type: of("start"), on, addsOption: seldom, cut: sometimesCut }),
    },
    {
      weight: 4,
      arbitrary: anyInit(ids, seldom),
    },
    { weight: 4, arbitrary: fc.record({ type: of("relocate"), on, to }) },
    { weight: 1, arbitrary: fc.record({ type: of("stop"), on }) },
    { weight: 2, arbitrary: fc.record({ type: of("import"), faults: anyProcessFaults }) },
  );
}
