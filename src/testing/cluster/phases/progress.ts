/** The phase in which a quorum is healed, while the other nodes stay broken. */
import { createPrng } from "../../../lib/base/prng.ts";
import { lacksState } from "../cluster.ts";
import { drawQuorum } from "../safety/members.ts";
import type { Stepper, Steps } from "../stepper.ts";

/**
 * Heals a quorum, which must then decide proposals.
 * @returns how long that took, in virtual ms
 */
export function* requireProgress(stepper: Stepper): Steps<number> {
  if (stepper.settings.founders !== undefined) {
    stepper.faults.freeze();
    yield* stepper.stepUntil(stepper.cluster.now + 1); // delivers the operator's last request
  }
  const healthy = drawHealthyNodes(stepper);
  const began = stepper.cluster.now;
  stepper.cluster.note(undefined, "a quorum is healed", healthy);
  stepper.users.stop();
  stepper.faults.freeze();
  stepper.heal(healthy);
  yield* stepper.requireDecisions(healthy);
  return (stepper.cluster.now - began) / 1000;
}

function drawHealthyNodes(stepper: Stepper): readonly number[] {
  const prng = createPrng(stepper.seed ^ 0xc0de);
  const { nodes } = stepper.cluster;
  if (stepper.settings.founders !== undefined) {
    return drawQuorum(stepper.safety.configuration, nodes, prng) ?? stepper.started;
  }
  // S3: nodes without a snapshot are included only if there are too few others, because such a
  // node and a lagging one may both lack decided entries. The other nodes together have them all.
  const indexesOf = (isWithout: boolean): number[] =>
    nodes.filter((node) => lacksState(node) === isWithout).map(({ index }) => index);
  const candidates = indexesOf(false);
  const without = indexesOf(true);
  const size = Math.floor(nodes.length / 2) + 1;
  return Array.from({ length: size }, () => {
    const from = candidates.length > 0 ? candidates : without;
    return from.splice(prng.below(from.length), 1);
  }).flat();
}
