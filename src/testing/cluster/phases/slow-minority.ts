/** The phase of a run in which a minority, including the leader, is behind a slow link (rule T4). */
import { createPrng } from "../../../lib/base/prng.ts";
import { Violation } from "../observed.ts";
import type { Stepper, Steps } from "../stepper.ts";

/** The delay builds up as in a queue that fills, because a sudden one causes an election. */
const RAMP_STEPS = 40;
/** How long a minority of one node may keep leading, in election timeouts. */
const LEAVES_WITHIN = 60;
/** How long the majority must then keep the leadership, in election timeouts. */
const STAYS = 15;

export function* slowDownMinority(stepper: Stepper): Steps {
  stepper.disruptions += 1;
  yield* requireFastMajority(stepper);
  yield* stepper.requireConvergence(stepper.started);
}

/** The majority must come to decide proposals without waiting for the slow link. */
function* requireFastMajority(stepper: Stepper): Steps {
  const { cluster, electionUs } = stepper;
  const prng = createPrng(stepper.seed ^ 0x510e);
  const { leader, nodes, network } = cluster;
  if (leader === undefined || nodes.length < 3) return;
  const slow = [leader.index];
  const fast = nodes.map(({ index }) => index).filter((index) => index !== leader.index);
  if (nodes.length >= 5 && prng.chance(0.5)) slow.push(...fast.splice(prng.below(fast.length), 1));
  const roundTripUs = electionUs * prng.pick([1.4, 2, 3]);
  cluster.note(undefined, "a minority becomes slow", { slow, roundTripUs });
  for (let step = 1; step <= RAMP_STEPS; step++) {
    network.delay(slow, Math.ceil((roundTripUs * step) / (2 * RAMP_STEPS)));
    yield* stepper.stepUntil(cluster.now + (2 * roundTripUs) / RAMP_STEPS);
  }
  const endsAt = cluster.now + slow.length ** 2 * LEAVES_WITHIN * electionUs;
  let fastSince = cluster.now;
  while (cluster.now < fastSince + STAYS * electionUs) {
    const tookUs = yield* timeDecisions(stepper, fast);
    if (tookUs >= roundTripUs) fastSince = cluster.now;
    if (fastSince > endsAt) {
      throw new Violation("liveness", "a fast majority serves fast", { slow, roundTripUs, tookUs });
    }
    yield* stepper.stepUntil(cluster.now + electionUs);
  }
  network.delay([], 0);
  yield* stepper.stepUntil(cluster.now + roundTripUs);
}

/** As `requireDecisions`. @returns the longest that a client has waited for one answer */
function* timeDecisions(stepper: Stepper, nodes: readonly number[]): Steps<number> {
  const began = stepper.cluster.now;
  yield* stepper.requireDecisions(nodes);
  return stepper.users.longestWaitUs ?? stepper.cluster.now - began;
}
