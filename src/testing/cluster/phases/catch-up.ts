/** The phase in which a node returns with a backlog. */
import { CatchUpTraffic } from "../safety/traffic.ts";
import type { Stepper, Steps } from "../stepper.ts";

/** A stopped node misses this many rounds of proposals from this many clients. */
const BACKLOG = { rounds: 4, clients: 12 };
/** How long the other nodes are idle before it returns, in election timeouts. */
const SETTLING = 3;

/**
 * A6, C1, S1. A node that has missed many entries is sent them about once. In half of the runs,
 * the leader stops as that node returns, so that it may be needed for the majority.
 */
export function* requireCatchUp(stepper: Stepper): Steps {
  const { cluster } = stepper;
  const behind = cluster.nodes.find(({ process }) => process !== cluster.leader);
  if (behind === undefined || cluster.nodes.length < 3) return;
  cluster.crash(behind.index);
  stepper.disruptions += 1;
  const others = stepper.started.filter((index) => index !== behind.index);
  const homes = Array.from({ length: BACKLOG.clients / others.length }, () => others).flat();
  for (let round = 0; round < BACKLOG.rounds; round++) yield* stepper.requireDecisions(homes);
  yield* stepper.requireConvergence(others);
  yield* stepper.stepUntil(cluster.now + SETTLING * stepper.electionUs);

  cluster.note(behind.index, "a node returns with a backlog");
  const timeoutUs = cluster.options.snapshotTicks * (stepper.settings.ticksUs[behind.index] ?? 0);
  const traffic = new CatchUpTraffic(behind.id, behind.disk.image.decidedThrough, timeoutUs);
  const { campaigns } = cluster.counts;
  cluster.traffic = traffic;
  if (stepper.seed % 2 === 0 && cluster.leader !== undefined) {
    cluster.crash(cluster.leader.index);
    stepper.disruptions += 1;
  }
  cluster.start(behind.index);
  const running = stepper.processes.map(({ index }) => index);
  yield* stepper.requireDecisions(running);
  yield* stepper.requireConvergence(running);
  cluster.traffic = undefined;
  traffic.check(cluster.options, cluster.counts.campaigns - campaigns);
  yield* stepper.requireConvergence(stepper.started);
}
