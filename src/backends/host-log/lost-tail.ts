/** Records a loss that this node has witnessed, before its process exits and forgets it. */
import { messageOf } from "../../lib/base/errors.ts";
import type { Context } from "./context.ts";
import { encodeMarker } from "./record.ts";
import type { Snapshots } from "./snapshots.ts";

const RETRY_MS = 250;

/**
 * Saves the state, which has the lost entries. The log lacks that snapshot's own entry, so every
 * start refuses it. An alarm stops the running nodes that had not read the lost entries, and would
 * issue their numbers again. Either suffices to refuse a restart. This function never rejects.
 *
 * A tail that is only `missing` raises no alarm, because this node may merely lag behind healthy
 * ones. If the log was emptied, every other node misses its own last entry too.
 */
export async function recordLostTail(context: Context, snapshots: Snapshots): Promise<void> {
  const { backend, deadlineMs } = context.options;
  const { position } = context.replica.progress;
  const { signal } = new AbortController(); // The node's own signal is already aborted.
  const alarm = encodeMarker("alarm", context.writer, position);
  await Promise.all([
    context.tail === "lost" &&
      persist(context, "append an alarm", () =>
        context.within(deadlineMs, "append", () => backend.append(alarm), signal),
      ),
    persist(context, "save a snapshot", async () =>
      snapshots.save(position, await snapshots.encode(signal), signal),
    ),
  ]);
}

/** Retries for `deadlineMs`, because the backend has probably just failed over. */
async function persist(
  { options, world: { timers } }: Context,
  task: string,
  work: () => Promise<unknown>,
): Promise<void> {
  const endsAt = timers.now() + options.deadlineMs;
  for (;;) {
    try {
      await work();
      return;
    } catch (error) {
      if (timers.now() >= endsAt) {
        const message = `cannot ${task} to record the loss: ${messageOf(error)}. Do not restart any node before a recovery`;
        return options.logger.error({ event: "host-log-failed" }, message);
      }
    }
    await new Promise<void>((resolve) => timers.afterKeepingAlive(RETRY_MS, resolve));
  }
}
