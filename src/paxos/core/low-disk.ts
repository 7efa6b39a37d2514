/**
 * F6. The behaviour of a node whose disk is nearly full. If no reachable voter has more free space,
 * a leader keeps leading: small entries such as leases need only a few bytes, and the log is kept
 * short.
 */
import { isConnected } from "./heartbeat.ts";
import { SNAPSHOT_BYTES_PER_LOG_BYTE } from "./snapshots.ts";
import type { ReplicaState } from "./state.ts";

/** The number of entries of `lowDiskEntryBytes` that are accepted per heartbeat interval. */
const ENTRIES_PER_ROUND = 16;
/** Snapshots are taken this many times as often, so that the log before them can be deleted. */
const SNAPSHOTS_FACTOR = 16;
/** The number of election timeouts without a leader before full disks are reported as the cause. */
const LEADERLESS_TIMEOUTS = 4;

/**
 * Whether the disk has room for a proposal of `bytes`. The size is charged to a budget for each
 * heartbeat interval, because many small entries would also fill the disk.
 */
export function reserveDiskSpace(replica: ReplicaState, bytes: number): boolean {
  const { room, lowDisk, options, now } = replica;
  if (room === "enough") return true;
  if (room === "none" || bytes > options.lowDiskEntryBytes) return false;
  if (now >= lowDisk.until) {
    lowDisk.until = now + options.heartbeatTicks;
    lowDisk.bytes = ENTRIES_PER_ROUND * options.lowDiskEntryBytes;
  }
  if (bytes > lowDisk.bytes) return false;
  lowDisk.bytes -= bytes;
  return true;
}

/** S4. Requests an early snapshot after modest log growth, at most once per snapshot taken. */
export function keepLogShort(replica: ReplicaState): void {
  const { room, lowDisk, options, log, snapshots } = replica;
  if (room !== "low") return;
  const newest = snapshots.points.at(-1);
  const from = newest?.point.slot ?? 0;
  const bytes = replica.appendedBytes - (newest?.appendedBytes ?? 0);
  const isOverThreshold =
    log.last - from >= options.snapshotEntries / SNAPSHOTS_FACTOR ||
    bytes >= options.snapshotBytes / SNAPSHOTS_FACTOR;
  if (
    !isOverThreshold ||
    lowDisk.askedAfter === from ||
    bytes * SNAPSHOT_BYTES_PER_LOG_BYTE < (snapshots.newest?.bytes ?? 0)
  ) {
    return;
  }
  lowDisk.askedAfter = from;
  replica.snapshotWanted = true;
}

/**
 * Whether full disks are the reason that there is no leader. That is the case if this node reaches
 * a quorum, no node in it has room, and none has campaigned for a while. A node whose disk is only
 * nearly full would have campaigned by then.
 */
export function preventsLeader(replica: ReplicaState): boolean {
  const { room, role, election, options, now } = replica;
  if (room !== "none" || role.type !== "follower" || election.leaderInReach) return false;
  if (now - election.campaignDelayFrom < LEADERLESS_TIMEOUTS * options.electionTicks) return false;
  const connected = replica.voters.filter((id) => isConnected(replica, id));
  return (
    connected.length + 1 >= replica.quorum &&
    connected.every((id) => election.replies.get(id)?.hasRoom === false)
  );
}
