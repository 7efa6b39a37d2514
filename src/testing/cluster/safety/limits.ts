/** Checks that everything that can grow in a node stays within the limit in its options. */
import type { NodeId } from "../../../lib/base/ids.ts";
import { sameBallot } from "../../../paxos/core/model/ballot.ts";
import { type Entry, RECORD_OVERHEAD } from "../../../paxos/core/model/entry.ts";
import type { CoreOptions } from "../../../paxos/core/model/options.ts";
import type { ReplicaView } from "../../../paxos/core/replica.ts";
import { Violation } from "../observed.ts";

/**
 * An allowance for start and config entries, which F1 exempts. There is one for each leadership
 * that ended before deciding anything, and a simulation has fewer than this.
 */
const UNLIMITED_ENTRIES = 64;

export function assertSizes({ node, role, sizes }: ReplicaView, options: CoreOptions): void {
  const oneEntry = options.maxEntryBytes + RECORD_OVERHEAD;
  const window = options.maxUncommittedBytes + oneEntry + UNLIMITED_ENTRIES * RECORD_OVERHEAD;
  atMost(node, "openProposals", sizes.openProposals, options.maxProposals);
  atMost(node, "waitingReads", sizes.waitingReads, options.maxWaitingReads);
  atMost(
    node,
    "uncommittedEntries",
    sizes.uncommittedEntries,
    options.maxUncommittedEntries + UNLIMITED_ENTRIES,
  );
  atMost(node, "uncommittedBytes", sizes.uncommittedBytes, window);
  atMost(
    node,
    "stagedEntries",
    sizes.stagedEntries,
    options.maxUncommittedEntries + UNLIMITED_ENTRIES,
  );
  atMost(node, "inflightMessages", sizes.inflightMessages, options.maxInflightMessages);
  atMost(
    node,
    "inflightBytes",
    sizes.inflightBytes,
    options.maxInflightBytes +
      Math.max(options.maxAcceptBytes, oneEntry, options.maxSyncBytes + window),
  ); // A1. The last one sent may be a sync, which cannot be split.
  // F3 refuses only once the limit is exceeded, so one more message fits. A new leader has also
  // adopted the entries that came with a promise (P3).
  const promised = role === "leader" ? options.promiseInlineBytes : 0;
  const unpersisted =
    options.maxUnpersistedBytes +
    Math.max(options.maxSyncBytes, options.maxFetchBytes, options.maxAcceptBytes, promised) +
    oneEntry;
  atMost(node, "unpersistedBytes", sizes.unpersistedBytes, unpersisted);
  // The cache holds recent decided entries, undecided ones, and those that are not on the disk yet,
  // which may exceed their limit by one message. A step drops the entries that have reached the
  // disk only at its beginning, so there may be twice as many of these. The cache also drops
  // nothing until it is a sixteenth above its limit.
  atMost(
    node,
    "cachedBytes",
    sizes.cachedBytes,
    (17 / 16) * (options.cacheBytes + window + 2 * unpersisted),
  );
}

/**
 * F3. A leader accepts no proposals while too much data is waiting for its disk, however fast its
 * followers' disks are.
 * @param newest the last entry of the log, which the turn has appended
 */
export function assertProposalsFit(
  { node, role, ballot, sizes }: ReplicaView,
  newest: Entry | undefined,
  options: CoreOptions,
): void {
  if (role !== "leader" || newest?.kind !== "app" || !sameBallot(newest.origin, ballot)) return;
  const waited = sizes.unpersistedBytes - newest.record.length;
  if (waited > options.maxUnpersistedBytes) {
    throw new Violation(
      "memory",
      "a leader that waits for its own disk accepts no proposals (F3)",
      {
        node,
        waited,
        limit: options.maxUnpersistedBytes,
      },
    );
  }
}

function atMost(
  node: NodeId,
  name: keyof ReplicaView["sizes"],
  value: number,
  limit: number,
): void {
  if (value > limit) {
    throw new Violation("memory", `${name} stays within its limit`, { node, [name]: value, limit });
  }
}
