/** The phase after membership changes, in which a healthy cluster must hold no election. */
import { isDeepStrictEqual } from "node:util";
import { Violation } from "../observed.ts";
import { CHECK_EVERY_US, CONVERGES_WITHIN, type Stepper, type Steps } from "../stepper.ts";

// These durations are in election timeouts of the slowest node.
/** How long nodes may take to learn that they were removed. */
const SETTLING = 3;
/**
 * How long to check that no node campaigns. A node that wanted to would do so within two timeouts.
 */
const CALM = 3;

/**
 * M4. Removed nodes that run again must not disrupt the cluster: campaigns stop soon after
 * everything is healed.
 */
export function* requireCalm(stepper: Stepper): Steps {
  const { cluster } = stepper;
  yield* stepper.stepUntil(cluster.now + SETTLING * stepper.electionUs);
  yield* requireOneBallot(stepper);
  const { campaigns } = cluster.counts;
  yield* stepper.stepUntil(cluster.now + CALM * stepper.electionUs);
  if (cluster.counts.campaigns > campaigns) {
    throw new Violation(
      "liveness",
      "no node campaigns while the cluster is healthy",
      stepper.state(),
    );
  }
}

/**
 * Q3. A member whose campaign has failed can fetch every entry, but cannot vote for the current
 * leader. The cluster is healthy only once another campaign has brought that member back.
 */
function* requireOneBallot(stepper: Stepper): Steps {
  const { cluster } = stepper;
  const endsAt = cluster.now + CONVERGES_WITHIN * stepper.electionUs;
  for (;;) {
    const promises = stepper.processes.map(({ disk }) => disk.image.promised);
    if (promises.every((promised) => isDeepStrictEqual(promised, promises[0]))) return;
    if (cluster.now > endsAt) {
      throw new Violation("liveness", "healed members promise the same ballot", stepper.state());
    }
    yield* stepper.stepUntil(cluster.now + CHECK_EVERY_US);
  }
}
