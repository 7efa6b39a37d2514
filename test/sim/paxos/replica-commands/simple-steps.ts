/** Steps with a single fault, request or repair. */
import * as fc from "fast-check";
import { type Act, perform } from "./acts.ts";
import { CUTS, type Cut, heal, partition, reconnect } from "./faults.ts";
import { type Moment, TRANSITIONS } from "./moments.ts";
import type { MessageType } from "./network.ts";
import { anyGroup, anyHops, anyNode, count, defineStep, describeHops, nameNodes } from "./step.ts";
import { settle } from "./work.ts";

const TYPES = [
  "prepare",
  "promise",
  "sync",
  "sync-request",
  "accept",
  "accepted",
  "decide",
  "fetch-request",
  "fetch-reply",
  "read-reply",
  "snapshot-request",
  "snapshot-chunk",
  "timeout-now",
] as const;

const anyMoment = fc.constantFrom<Moment[]>(
  ...TRANSITIONS,
  "takes a snapshot",
  "reads its log",
  ...TYPES.map((type) => `sends ${type}` as const),
);

export const anyHealing = defineStep(
  { ticks: fc.nat(4) },
  ({ ticks }) => `All faults end. Up to ${count(ticks, "tick")} pass.`,
  (world, { ticks }) => {
    heal(world);
    settle(world, ticks);
  },
);

export const anyReconnection = defineStep(
  { ticks: fc.nat(4) },
  ({ ticks }) => `All links work again. Up to ${count(ticks, "tick")} pass.`,
  (world, { ticks }) => {
    reconnect(world);
    settle(world, ticks);
  },
);

export const anyWait = defineStep(
  { ticks: fc.nat(6) },
  ({ ticks }) => `The cluster runs for ${count(ticks, "tick")}.`,
  (world, { ticks }) => world.wait(ticks),
);

export const anyFastClock = defineStep(
  { who: anyNode, ticks: fc.nat(12) },
  ({ who, ticks }) => `The clock of ${nameNodes(who)} alone advances by ${count(ticks, "tick")}.`,
  (world, { who, ticks }) => {
    const node = world.find(who);
    for (let tick = 0; tick < ticks; tick++) world.cluster.tick(node);
  },
);

export const anyPartition = defineStep(
  { group: anyGroup, cut: fc.constantFrom(...(Object.keys(CUTS) as Cut[])) },
  ({ group, cut }) => `A partition cuts off ${nameNodes(...group)} ${CUTS[cut]}.`,
  (world, { group, cut }) => partition(world, world.findAll(group), cut),
);

export const anyDelay = defineStep(
  {
    type: fc.constantFrom<MessageType[]>(...TYPES, "heartbeat-reply"),
    who: fc.option(anyNode, { nil: undefined, freq: 2 }),
  },
  ({ type, who }) =>
    `Each ${type} to or from ${who === undefined ? "any node" : nameNodes(who)} is delayed from now on.`,
  (world, { type, who }) => {
    const id = who === undefined ? undefined : world.find(who).id;
    world.network.isDelayed = ({ from, to, message }) =>
      message.type === type && (id === undefined || from === id || to === id);
  },
);

export const anyLoss = defineStep(
  { oneIn: fc.integer({ min: 2, max: 6 }) },
  ({ oneIn }) => `One message in ${oneIn} is cut off from now on, in place of any partition.`,
  ({ network, dice }, { oneIn }) => {
    network.isCut = () => dice.isOneIn(oneIn);
  },
);

export function anyAct(act: fc.Arbitrary<Act>) {
  return defineStep(
    { who: anyNode, act, hops: anyHops },
    ({ who, act, hops }) => `${nameNodes(who)} ${act}. ${describeHops(hops)}`,
    (world, { who, act, hops }) => {
      perform(world, world.find(who), act);
      world.flow(hops);
    },
  );
}

export function anyTrap(act: fc.Arbitrary<Act>) {
  return defineStep(
    { moment: anyMoment, act },
    ({ moment, act }) => `The next time that a node ${moment}, it ${act}.`,
    (world, { moment, act }) => world.traps.set(moment, (node) => perform(world, node, act)),
  );
}
