/** The phase in which settled nodes must delete their old snapshots. */
import { Violation } from "../observed.ts";
import { CHECK_EVERY_US, CONVERGES_WITHIN, type Stepper, type Steps } from "../stepper.ts";

/** S4. A value that has left a node's log and state does not stay in an old snapshot. */
export function* requireErasure(stepper: Stepper): Steps {
  const { cluster } = stepper;
  const endsAt = cluster.now + CONVERGES_WITHIN * stepper.electionUs;
  for (const { node, disk } of stepper.processes) {
    while (disk.snapshots.some(({ slot }) => slot < disk.image.compactedThrough)) {
      if (cluster.now > endsAt) {
        const details = { node, slots: disk.snapshots.map(({ slot }) => slot) };
        throw new Violation("disk", "a settled node has no snapshot older than its log", details);
      }
      yield* stepper.stepUntil(cluster.now + CHECK_EVERY_US);
    }
  }
}
