/** The phase in which a node restarts on an empty disk, or on an earlier copy of its own. */
import { createPrng } from "../../../lib/base/prng.ts";
import type { SimulatedNode } from "../cluster.ts";
import type { SimulatedDisk } from "../disk.ts";
import { Violation } from "../observed.ts";
import { wentBack } from "../safety/disk.ts";
import { CONVERGES_WITHIN, PROBE_PATIENCE, type Stepper, type Steps } from "../stepper.ts";

/** How long to check that nodes without a quorum decide nothing, in election timeouts. */
const STANDSTILL = 8;

/**
 * Restarts a node on a different disk. An empty disk has a different storage ID, so it does not
 * count as the member (rule I1). An earlier copy is detected by peers that have received claims
 * of newer state (I3). The other nodes must keep making progress, and the node must catch up once
 * it runs on its own disk again.
 */
export function* loseDisk(
  stepper: Stepper,
  how: "wiped" | "rolled-back",
  earlier: readonly SimulatedDisk[],
): Steps {
  const { cluster } = stepper;
  const followers = cluster.nodes.filter(
    ({ process }) => process?.turn.replica.leading === undefined,
  );
  const { index } = createPrng(stepper.seed ^ 0x105e).pick(
    followers as [SimulatedNode, ...SimulatedNode[]],
  );
  const old = earlier[index];
  if (old === undefined || (how === "rolled-back" && !isBehindClaims(stepper, index, old))) return;
  cluster.note(undefined, `a disk is ${how}`, { node: index + 1 });
  cluster.crash(index);
  stepper.disruptions += 1;
  old.countBootsFrom(cluster.node(index).disk.boot);
  cluster.startImpostor(index, how === "wiped" ? cluster.emptyDisk() : old, "started");
  const others = cluster.nodes.map((node) => node.index).filter((other) => other !== index);
  if (how === "rolled-back") {
    yield* requireHalt(stepper, index);
    // The process may have caught up and vote by now, but the safety checker does not count votes
    // from this disk.
    cluster.endImpostor();
  } else {
    yield* requireStandstill(stepper, others);
  }
  yield* stepper.requireDecisions(others);
  cluster.endImpostor();
  // The impostor may have claimed more than the node's real disk holds. Its peers would then
  // consider the real disk rolled back, so the node stays down.
  if (isBehindClaims(stepper, index, cluster.node(index).disk)) {
    return void (yield* stepper.requireConvergence(others));
  }
  // The impostor used the next boot count of this disk, so peers refuse the next process as its
  // duplicate, and accept the one after that (rule I2).
  cluster.start(index);
  cluster.crash(index);
  cluster.start(index);
  yield* stepper.requireConvergence([...others, index]);
}

/**
 * Runs one node fewer than a quorum, plus the process on the empty disk. They must decide
 * nothing, because the vote of that process, which would complete the quorum, does not count.
 */
function* requireStandstill(stepper: Stepper, others: readonly number[]): Steps {
  const { cluster } = stepper;
  const up = others.slice(0, Math.floor(cluster.nodes.length / 2));
  const down = others.slice(up.length);
  for (const index of down) cluster.crash(index);
  stepper.disruptions += 1;
  stepper.users.probe(up, PROBE_PATIENCE * stepper.electionUs);
  yield* stepper.stepUntil(cluster.now + stepper.electionUs / 2); // no campaign can begin before
  // Nodes that are down may have voted for the entries that exist now, so one more vote may
  // choose these. No later entry can be chosen.
  const existing = Math.max(
    ...cluster.nodes.map(({ disk, process }) =>
      Math.max(disk.image.last, process?.turn.replica.inspect().image.last ?? 0),
    ),
  );
  yield* stepper.stepUntil(cluster.now + STANDSTILL * stepper.electionUs);
  if (stepper.safety.chosenThrough > existing) {
    throw new Violation(
      "identity",
      "the vote of a disk that is not the member's does not count",
      stepper.state(),
    );
  }
  for (const index of down) cluster.start(index);
}

/** Whether node `index` has claimed, in messages to its peers, to hold more than this disk. */
function isBehindClaims(stepper: Stepper, index: number, { image }: SimulatedDisk): boolean {
  const node = stepper.cluster.node(index).id;
  return stepper.processes.some(({ turn }) => {
    const claims = turn.replica.state.claims.get(node);
    return claims !== undefined && wentBack(image, claims);
  });
}

/**
 * Runs until the node on the rolled-back disk has stopped itself, or has caught up with its
 * earlier claims before any peer noticed.
 */
function* requireHalt(stepper: Stepper, index: number): Steps {
  const began = stepper.cluster.now;
  for (;;) {
    const { impostor } = stepper.cluster;
    if (impostor === undefined || !isBehindClaims(stepper, index, impostor.disk)) return;
    if (stepper.step()) yield;
    if (stepper.cluster.now > began + CONVERGES_WITHIN * stepper.electionUs) {
      throw new Violation("reversion", "a rolled-back disk is detected", stepper.state());
    }
  }
}
