/**
 * Generates and runs cases. Each case enables a random subset of the families of faults (swarm
 * testing). With all of them, a cluster would rarely work for long enough to reach a rare state.
 */
import * as fc from "fast-check";
import { messageOf } from "../../../../src/lib/base/errors.ts";
import { describe } from "../../../support/paxos/paxos-text.ts";
import { anyAbsence } from "./absence.ts";
import { ACTS, type Act, type Family } from "./acts.ts";
import {
  anyChurn,
  anyDeposal,
  anyInterruption,
  anyLag,
  anyOutage,
  anyRepetition,
  anyReturn,
  anyStumble,
  anyTransfer,
  anyWork,
} from "./compound-steps.ts";
import { anyDownload } from "./download.ts";
import { checkRecovery } from "./liveness.ts";
import { anyOvertaking } from "./overtaking.ts";
import type { ClusterMark } from "./rules/watched.ts";
import { anyMembers, anySetupOf, anySubset, describeSetup, type Setup } from "./setup.ts";
import {
  anyAct,
  anyDelay,
  anyFastClock,
  anyHealing,
  anyLoss,
  anyPartition,
  anyReconnection,
  anyTrap,
  anyWait,
} from "./simple-steps.ts";
import { anyChange, anyChanges, type Step } from "./step.ts";
import { anySuccession } from "./succession.ts";
import { anyTwistOf } from "./twist.ts";
import { elect } from "./work.ts";
import { World } from "./world.ts";

interface Case {
  readonly steps: readonly Step[];
  readonly setup: Setup;
}

/** A kind of step, and how often it is drawn in comparison with the others. */
type Weighted = readonly [weight: number, steps: fc.Arbitrary<Step>];

type Members = Setup["members"];

const STEPS_MAX = 24;
const SUCCESSION_STEPS_MAX = 12;
const ABSENCE_STEPS_MAX = 6;
const FIVE_VOTERS: Members = { voters: 5, learners: 0, joiners: 0 };

/** Each of these makes a node unable to lead. */
const anyUnfitness = fc.constantFrom<Act[]>(
  "runs out of disk space",
  "restarts with all snapshots damaged",
  "can no longer send entries",
);

function anyActOf(families: readonly Family[]): fc.Arbitrary<Act> {
  const acts = families.flatMap((family) => Object.keys(ACTS[family]) as Act[]);
  return fc.constantFrom<Act[]>("gets a read", ...acts);
}

function anyStepOf(families: readonly Family[], { voters }: Members): fc.Arbitrary<Step> {
  const act = anyActOf(families);
  const twist = anyTwistOf(act);
  const noChange = fc.constant([]);
  const oneChange = fc.tuple(anyChange);
  const inEveryCase: Weighted[] = [
    [3, anyHealing],
    [1, anyReconnection],
    [1, anyWait],
    [1, anyWork(noChange)],
    [2, anyAct(fc.constantFrom("gets a proposal", "gets a read", "campaigns"))],
    [4, anyAct(act)],
    [6, anyTrap(act)],
    [2, anyOutage(act)],
    [1, anyDeposal(noChange, twist)],
    [1, anyLag(noChange, twist)],
    [3, anyChurn(noChange, twist)],
    [3, anyDownload(fc.oneof(noChange, oneChange))],
    [1, anyRepetition],
    [4, anyStumble],
    [2, anyReturn(fc.oneof(noChange, oneChange), twist)],
    [2, anyTransfer(anyTwistOf(anyUnfitness))],
    // Overtaking needs five voters, and a campaign with an outdated quorum needs changes.
    [voters === 5 ? 24 : 1, anyOvertaking],
    [voters === 5 ? 1 : 5, anyLag(anyChanges, twist)],
  ];
  const byFamily: Partial<Record<Family, Weighted[]>> = {
    elections: [
      [1, anyDeposal(noChange, twist)],
      [1, anyTransfer(twist)],
      [1, anyFastClock],
    ],
    members: [
      [1, anyWork(anyChanges)],
      [1, anyInterruption(oneChange)],
      [3, anyDeposal(oneChange, twist)],
      [2, anyLag(anyChanges, twist)],
      [1, anyReturn(oneChange, twist)],
      [1, anyChurn(oneChange, twist)],
    ],
    partitions: [
      [1, anyInterruption(noChange)],
      [1, anyPartition],
    ],
    snapshots: [[1, anyReturn(noChange, twist)]],
    messages: [
      [2, anyDelay],
      [1, anyLoss],
    ],
  };
  const kinds = [...inEveryCase, ...families.flatMap((family) => byFamily[family] ?? [])];
  return fc.oneof(...kinds.map(([weight, arbitrary]) => ({ weight, arbitrary })));
}

const anyFamilies = anySubset(Object.keys(ACTS) as Family[]);

export const anyCase = anyCaseOf(anyMembers, (families, members) =>
  fc.array(anyStepOf(families, members), { maxLength: STEPS_MAX, size: "max" }),
);

/**
 * Short cases that consist mostly of successions. They need several in a row, which `anyCase` could
 * draw only at the expense of its other steps. With fewer than five voters, every quorum includes
 * the leader or the follower that has its entry.
 */
export const anySuccessionCase = anyCaseOf(fc.constant(FIVE_VOTERS), (families, members) => {
  const step = fc.oneof(
    { weight: 9, arbitrary: anySuccession(anyTwistOf(anyActOf(families))) },
    { weight: 1, arbitrary: anyStepOf(families, members) },
  );
  return fc.array(step, { maxLength: SUCCESSION_STEPS_MAX, size: "max" });
});

/**
 * Short cases in which leaders return from an absence, among any other steps. Several limits keep a
 * leader from having a long backlog, so most of these cases have none.
 */
export const anyAbsenceCase = anyCaseOf(
  anyMembers.filter(({ voters }) => voters >= 3),
  (families, members) => {
    const step = fc.oneof(
      { weight: 4, arbitrary: anyAbsence(anyTwistOf(anyActOf(families))) },
      { weight: 1, arbitrary: anyStepOf(families, members) },
    );
    return fc.array(step, { maxLength: ABSENCE_STEPS_MAX, size: "max" });
  },
  (members) =>
    fc
      .tuple(anySetupOf(members), fc.nat(3))
      .map(([setup, draw]) => (draw < 3 ? { ...setup, limits: [] } : setup)),
);

function anyCaseOf(
  members: fc.Arbitrary<Members>,
  anyStepsOf: (families: readonly Family[], members: Members) => fc.Arbitrary<Step[]>,
  anySetups = anySetupOf,
): fc.Arbitrary<Case> {
  return fc.noBias(
    fc
      .noShrink(fc.tuple(anyFamilies, members))
      .chain(([families, members]) =>
        fc.record({ steps: anyStepsOf(families, members), setup: anySetups(members) }),
      )
      .map((drawn) => ({ ...drawn, [fc.toStringMethod]: () => describeCase(drawn) })),
  );
}

/** @returns the marks that the checker has noted */
export function runCase({ steps, setup }: Case): ReadonlySet<ClusterMark> {
  const world = new World(setup);
  try {
    world.wait(1);
    elect(world, world.find(1));
    world.wait(2);
    for (const [at, step] of steps.entries()) {
      world.trace.note(`Step ${at + 1}: ${step.text}`);
      step.run(world);
    }
    checkRecovery(world);
    return world.checker.history.marks;
  } catch (error) {
    throw new Error(describeFailure(world, error), { cause: error });
  }
}

function describeCase({ steps, setup }: Case): string {
  return [
    describeSetup(setup).join(" "),
    ...steps.map(({ text }, at) => `  ${at + 1}. ${text}`),
    "  Finally, all faults end. (In a hop, the messages in flight arrive, and disks finish a write.)",
  ].join("\n");
}

function describeFailure({ trace, nodes }: World, error: unknown): string {
  return [
    messageOf(error),
    "The last events. A ballot is ROUND.NODE, an entry is SLOT@BALLOT=REQUEST, and ! marks a configuration.",
    ...trace.format(),
    "The nodes afterwards:",
    ...nodes.map((node) => `  ${describe({ ...node, applied: [] })}`),
  ].join("\n");
}
