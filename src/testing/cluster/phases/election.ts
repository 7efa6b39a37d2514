/** The phase in which a leader that announces pauses loses its quorum. */
import { createPrng } from "../../../lib/base/prng.ts";
import type { Link } from "../network.ts";
import { Violation } from "../observed.ts";
import type { Stepper, Steps } from "../stepper.ts";

/**
 * How long a connected majority may take to elect a leader, once no confirmed pause remains, in
 * election timeouts.
 */
const ELECTS_WITHIN = 20;

/**
 * E7. A connected majority elects a leader within a bound, although the old leader, which hears
 * less than a quorum, announces one long pause after another. It may also be in a confirmed pause
 * when its links fail. Nothing is proposed, so only the rules for pauses can end its leadership.
 */
export function* requireElection(stepper: Stepper): Steps {
  const { cluster } = stepper;
  const { leader, nodes, network } = cluster;
  const { pauseUs } = stepper.settings.workload;
  const pause = stepper.users.pause?.bind(stepper.users);
  if (pause === undefined || pauseUs === undefined) return;
  if (leader === undefined || nodes.length < 3) return;
  const prng = createPrng(stepper.seed ^ 0xe1ec7);
  const confirmedUs = prng.pick([0, pauseUs]);
  if (confirmedUs > 0) {
    pause(leader, confirmedUs, prng.below(confirmedUs));
    cluster.scheduleTurn(leader);
    yield* stepper.stepUntil(cluster.now + prng.below(stepper.electionUs));
  }
  const shape = prng.pick(["deaf", "minority", "vanishing"] as const);
  const others = nodes.map(({ index }) => index).filter((index) => index !== leader.index);
  const lost = others.slice(Math.floor(nodes.length / 2) - 1);
  const linksFrom = (peers: number[]) => peers.map((peer): Link => [peer, leader.index]);
  const linksWith = (peers: number[]) => [
    ...linksFrom(peers),
    ...peers.map((peer): Link => [leader.index, peer]),
  ];
  cluster.note(undefined, "a pausing leader loses its quorum", { shape });
  network.shape(shape === "deaf" ? linksFrom(lost) : linksWith(lost));
  stepper.disruptions += 1;
  const boundUs = 2 * confirmedUs + ELECTS_WITHIN * stepper.electionUs;
  const endsAt = cluster.now + boundUs;
  while (cluster.leader === undefined || cluster.leader === leader) {
    if (cluster.now > endsAt) {
      throw new Violation("liveness", "a connected majority elects a leader", stepper.state());
    }
    const takesUs = 1 + prng.below(stepper.electionUs);
    pause(leader, 2 * boundUs, takesUs);
    cluster.scheduleTurn(leader);
    yield* stepper.stepUntil(cluster.now + takesUs);
    if (shape === "vanishing") network.shape(linksWith(others));
  }
  yield* stepper.requireConvergence(stepper.started);
}
