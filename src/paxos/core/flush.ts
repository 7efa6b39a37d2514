/**
 * Ends a step by converting the rules' changes into one write, messages, results and entries to
 * apply.
 */
import { minSlot, slot } from "../../lib/base/ids.ts";
import { InvariantViolation } from "../../lib/base/invariant.ts";
import { sendDurableReplies } from "./durable-replies.ts";
import { sendHeartbeats } from "./heartbeat.ts";
import { tryDecide } from "./leader.ts";
import { keepLogShort } from "./low-disk.ts";
import { reportChange } from "./membership.ts";
import type { Effects } from "./model/effects.ts";
import type { PersistBatch } from "./model/image.ts";
import { closeReadBatch, readHeartbeatTargets } from "./reads.ts";
import { replicate } from "./replication.ts";
import { updateSnapshots } from "./snapshots.ts";
import type { ReplicaState } from "./state.ts";
import { advanceTransfer } from "./transfer.ts";

/** Runs once, after all inputs of the step. */
export function flush(replica: ReplicaState): Effects {
  if (replica.role.type === "leader") tryDecide(replica, replica.role);
  const install = updateSnapshots(replica);
  keepLogShort(replica);
  const persist = handOutBatch(replica);
  sendDurableReplies(replica);
  const { role } = replica;
  if (role.type === "leader") {
    reportChange(replica, role);
    replicate(replica, role);
    advanceTransfer(replica, role);
    if (closeReadBatch(replica, role)) sendHeartbeats(replica, readHeartbeatTargets(replica, role));
  }
  const apply = handOutDecided(replica);
  return takeEffects(replica, { persist, apply, install });
}

/**
 * W1, W5, W6. Returns at most one write, which includes the whole image. So if the disk has entries
 * after a configuration, it also records that the configuration is decided. A change to
 * `decidedThrough` alone waits for the next write, or for `decidedFlushTicks`.
 */
function handOutBatch(replica: ReplicaState): PersistBatch | undefined {
  const { options, now, decidedUnsavedSince } = replica;
  const idle =
    decidedUnsavedSince !== undefined &&
    now - decidedUnsavedSince >= options.decidedFlushTicks &&
    !replica.images.inFlight;
  if (!replica.dirty && !idle) return undefined;
  const image = replica.image();
  assertBarrier(replica);
  const seq = replica.images.handOut(image, replica.ops, { tick: now, bytes: replica.opsBytes });
  const batch: PersistBatch = { seq, image, ops: replica.ops };
  replica.ops = [];
  replica.opsBytes = 0;
  replica.dirty = false;
  replica.decidedUnsavedSince = undefined;
  return batch;
}

/** M3. No entry may follow an undecided configuration, even in a later batch. */
function assertBarrier({ pendingConfig, log }: ReplicaState): void {
  if (pendingConfig !== undefined && log.last > pendingConfig) {
    throw new InvariantViolation("nothing follows an undecided configuration (M3)", {
      at: pendingConfig,
      last: log.last,
    });
  }
}

/**
 * W7. Only entries on this disk are applied, so after a restart the state machine is never ahead of
 * the log.
 */
function handOutDecided(replica: ReplicaState): Effects["apply"] {
  // The state machine has no snapshot to start from (S3).
  if (replica.snapshots.missing) return undefined;
  const through = minSlot(replica.decidedThrough, replica.storedThrough);
  if (through <= replica.handedOut) return undefined;
  const from = slot(replica.handedOut + 1);
  replica.handedOut = through;
  return { from, through };
}

function takeEffects(
  replica: ReplicaState,
  { persist, apply, install }: Pick<Effects, "persist" | "apply" | "install">,
): Effects {
  const { sends, proposalResults, readResults, transferResults, serve, events } = replica;
  if (sends.length > 0) replica.sends = [];
  if (proposalResults.length > 0) replica.proposalResults = [];
  if (readResults.length > 0) replica.readResults = [];
  if (transferResults.length > 0) replica.transferResults = [];
  const changes = replica.changeResults.length > 0 ? replica.changeResults : undefined;
  if (changes !== undefined) replica.changeResults = [];
  if (serve.length > 0) replica.serve = [];
  if (events.length > 0) replica.events = [];
  const { pullSnapshot: pull, discardSnapshot: discard, snapshotWanted } = replica;
  replica.pullSnapshot = undefined;
  replica.discardSnapshot = undefined;
  replica.snapshotWanted = false;
  const transfers = transferResults.length > 0 ? transferResults : undefined;
  return {
    sends,
    persist,
    apply,
    install,
    pull,
    discard,
    snapshotWanted,
    proposals: proposalResults,
    reads: readResults,
    transfers,
    changes,
    serve,
    events,
  };
}

/** I5. Withholds all effects except the events. */
export function haltedEffects(replica: ReplicaState, fence: string): Effects {
  return {
    sends: [],
    proposals: [],
    reads: [],
    serve: [],
    events: takeEffects(replica, {}).events,
    fence,
  };
}
