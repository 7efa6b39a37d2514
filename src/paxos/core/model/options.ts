import { refuseUnknownOptions } from "../../../lib/base/known-options.ts";
import { integerOption } from "../../../lib/base/options.ts";
import { PAYLOAD_BYTES_MAX, RECORD_OVERHEAD } from "./entry.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/** Options ending in `Ticks` are durations in ticks, and those ending in `Bytes` are in bytes. */
const DEFAULTS = {
  /**
   * The length of a tick in milliseconds. It also converts ticks to real time for checks in which a
   * process pause must count (rule Q0).
   * @defaultValue 10
   */
  tickMs: 10,
  /** The interval between heartbeats. @defaultValue 10 */
  heartbeatTicks: 10,
  /**
   * The number of heartbeats that a peer may miss before it is considered disconnected.
   * @defaultValue 3
   */
  heartbeatSlack: 3,
  /**
   * The election timeout. A follower campaigns when its leader has been silent for this long. Any
   * other node without a leader campaigns after a random time between this value and twice this
   * value.
   * @defaultValue 100
   */
  electionTicks: 100,
  /** A leader that is not connected to a quorum for this long steps down. @defaultValue 100 */
  checkQuorumTicks: 100,
  /**
   * A campaign without progress ends after this long. Slow disks and links extend this and other
   * timeouts by up to 16 times this value (rule E8).
   * @defaultValue 100
   */
  campaignTicks: 100,
  /**
   * After making a promise, a node neither campaigns nor promises another candidate for this long
   * (rule P1).
   * @defaultValue 100
   */
  graceTicks: 100,
  /**
   * A leader campaigns again if a higher promise has kept a member from following it for this long
   * (rule Q3).
   * @defaultValue 20
   */
  rebidTicks: 20,
  /**
   * The time that a follower has to take over in a leadership transfer. Proposals are refused
   * during the transfer (rule T3).
   * @defaultValue 50
   */
  transferTicks: 50,
  /**
   * Unacknowledged entries and unanswered fetches are probed at this interval, and are resent if
   * they were lost. A leader whose entries cannot reach a quorum hands over after twice this long.
   * @defaultValue 30
   */
  retransmitTicks: 30,
  /**
   * A leader steps down if its disk has a write pending but completes none for this long.
   * @defaultValue 300
   */
  diskStallTicks: 300,
  /** A leader that has a quorum but decides nothing for this long steps down. @defaultValue 500 */
  progressTicks: 500,
  /**
   * The maximum time that a node waits after a restart for its peers to report a rolled-back disk
   * (rule I4).
   * @defaultValue 50
   */
  probationTicks: 50,
  /**
   * After this long without new entries, a leader sends a separate `decide` message to report what
   * is decided (rule D3). With 0, it also sends every entry to all followers immediately.
   * @defaultValue 1
   */
  decideTicks: 1,
  /** If only `decidedThrough` has changed, it is written after this long. @defaultValue 10 */
  decidedFlushTicks: 10,
  /** A read or confirmation fails after this long. @defaultValue 100 */
  readTicks: 100,
  /**
   * The period during which a node may campaign early after losing its leader (rules E6 and E9).
   * @defaultValue 50
   */
  hintTicks: 50,
  /** The maximum payload size of a proposal. @defaultValue 4 MiB */
  maxEntryBytes: 4 * MIB,
  /**
   * The maximum payload size that a leader accepts while its disk is nearly full. The budget per
   * heartbeat interval is 16 times this size.
   * @defaultValue 8 KiB
   */
  lowDiskEntryBytes: 8 * KIB,
  /**
   * The maximum size of a leader's undecided records. Further proposals are refused.
   * @defaultValue 32 MiB
   */
  maxUncommittedBytes: 32 * MIB,
  /**
   * The maximum number of a leader's undecided entries. Further proposals are refused.
   * @defaultValue 16384
   */
  maxUncommittedEntries: 16_384,
  /** The maximum number of pending proposals on a node. @defaultValue 65536 */
  maxProposals: 65_536,
  /**
   * The maximum size of the records in one sync. It must hold all undecided entries plus one more,
   * because a sync cannot be split.
   * @defaultValue 48 MiB
   */
  maxSyncBytes: 48 * MIB,
  /**
   * The maximum size of the records in one accept message. A single entry may exceed it.
   * @defaultValue 1 MiB
   */
  maxAcceptBytes: MIB,
  /** The maximum number of unacknowledged messages to one follower (rule F2). @defaultValue 64 */
  maxInflightMessages: 64,
  /**
   * The maximum size of the unacknowledged records sent to one follower (rule F2).
   * @defaultValue 16 MiB
   */
  maxInflightBytes: 16 * MIB,
  /** The maximum size of the records that a promise includes. @defaultValue 256 KiB */
  promiseInlineBytes: 256 * KIB,
  /** The maximum size of the records in one fetch reply. @defaultValue 1 MiB */
  maxFetchBytes: MIB,
  /**
   * The heap size of the cache of decided entries, which serves peers that are slightly behind.
   * With a heap below 1 GiB, `startNode` defaults to 1/16 of the heap.
   * @defaultValue 64 MiB
   */
  cacheBytes: 64 * MIB,
  /**
   * The maximum size of the records that a node has appended but not yet written to disk.
   * @defaultValue 64 MiB
   */
  maxUnpersistedBytes: 64 * MIB,
  /**
   * The maximum size of the records in one disk write. A single message or proposal may exceed it.
   * Encoding a write blocks the event loop, for 2 to 10 ms per 2 MiB. A larger value increases
   * throughput on disks whose flushes take 100 ms or more.
   * @defaultValue 2 MiB
   */
  maxWriteBytes: 2 * MIB,
  /**
   * The maximum number of decided entries that the leader's state machine has not applied yet.
   * @defaultValue 65536
   */
  maxUnappliedEntries: 65_536,
  /** The maximum number of pending reads and confirmations on a node. @defaultValue 65536 */
  maxWaitingReads: 65_536,
  /**
   * A snapshot is taken once this many entries, or `snapshotBytes`, have been applied since the
   * last one. For a defined machine, this also scales the limit on the work of a replay.
   * @defaultValue 100000
   */
  snapshotEntries: 100_000,
  /**
   * A snapshot is taken once records of this size have been applied since the last one. With either
   * threshold, the records must also amount to a quarter of the last snapshot's size, so that a
   * large state is not rewritten for a few changes.
   * @defaultValue 64 MiB
   */
  snapshotBytes: 64 * MIB,
  /**
   * The maximum size of the log that is retained for a peer that is pulling a snapshot, even though
   * newer snapshots cover it (rule S4).
   * @defaultValue 256 MiB
   */
  maxRetainedBytes: 256 * MIB,
  /** The size of the snapshot chunk in one message. @defaultValue 256 KiB */
  snapshotChunkBytes: 256 * KIB,
  /**
   * The maximum amount of snapshot data that has been requested but not yet written to disk.
   * @defaultValue 4 MiB
   */
  snapshotWindowBytes: 4 * MIB,
  /**
   * The average rate limit of a snapshot transfer, which leaves both nodes capacity for other work.
   * @defaultValue 32 MiB
   */
  snapshotBytesPerSecond: 32 * MIB,
  /**
   * A fetch or snapshot transfer without progress is abandoned after this long, and another source
   * is tried. The time doubles whenever all sources have failed, up to eight times this value.
   * @defaultValue 500
   */
  snapshotTicks: 500,
} as const;

/**
 * The timeouts and limits of the protocol. Options ending in `Ticks` are in units of `tickMs`.
 * `PaxosNodeOptions.core` lists the constraints between them.
 * @interface
 */
export type CoreOptions = { readonly [Name in keyof typeof DEFAULTS]: number };

/** The largest message that a transport must carry. No option can produce a larger one. */
export const MESSAGE_BYTES_MAX = 256 * MIB;
/** The maximum number of entries in one message, which bounds the objects created by decoding. */
export const MESSAGE_ENTRIES_MAX = 1_048_576;

const MAX = 2 ** 40;
/** The maximum size of the records in one message, leaving room for its other fields. */
const RECORDS_BYTES_MAX = 192 * MIB;

/** The options whose minimum is not 1, or whose maximum is not `MAX`. */
const RANGES: {
  readonly [Name in keyof CoreOptions]?: { readonly from?: number; readonly through?: number };
} = {
  decideTicks: { from: 0 },
  promiseInlineBytes: { from: 0, through: RECORDS_BYTES_MAX },
  cacheBytes: { from: 0 },
  maxEntryBytes: { through: PAYLOAD_BYTES_MAX },
  lowDiskEntryBytes: { from: 0, through: PAYLOAD_BYTES_MAX },
  maxUncommittedEntries: { through: MESSAGE_ENTRIES_MAX / 2 },
  maxSyncBytes: { through: RECORDS_BYTES_MAX },
  maxAcceptBytes: { through: RECORDS_BYTES_MAX },
  maxFetchBytes: { through: RECORDS_BYTES_MAX },
  maxWriteBytes: { through: 32 * MIB },
  snapshotChunkBytes: { through: 16 * MIB },
  snapshotWindowBytes: { through: 64 * MIB },
};

/**
 * Fills in defaults, and validates each value and the constraints between values.
 * @throws OracleError TSO_INVALID_OPTION with the option, its value and the limit
 */
export function resolveCoreOptions(
  options: { readonly [Name in keyof CoreOptions]?: number | undefined } = {},
): CoreOptions {
  checkCoreNames(options);
  const resolved: Record<keyof CoreOptions, number> = { ...DEFAULTS };
  for (const name of Object.keys(DEFAULTS).filter(isName)) {
    if (options[name] !== undefined) resolved[name] = options[name];
    atLeast(resolved, name, RANGES[name]?.from ?? 1);
  }
  // A follower must not campaign before it can notice that its leader is gone.
  atLeast(resolved, "electionTicks", resolved.heartbeatTicks * (resolved.heartbeatSlack + 1) + 1);
  atLeast(resolved, "checkQuorumTicks", resolved.heartbeatTicks * resolved.heartbeatSlack);
  // A sync cannot be split (A2), so it must hold the longest undecided tail: the limit on undecided
  // bytes, the entry that exceeded it, and the entries that are exempt from the limit.
  atLeast(
    resolved,
    "maxSyncBytes",
    resolved.maxUncommittedBytes + resolved.maxEntryBytes + SYNC_MARGIN,
  );
  atLeast(resolved, "maxProposals", resolved.maxUncommittedEntries);
  atLeast(resolved, "snapshotWindowBytes", resolved.snapshotChunkBytes);
  return resolved;
}

/** @throws OracleError TSO_INVALID_OPTION */
export function checkCoreNames(options: object | undefined): void {
  refuseUnknownOptions("core", options, DEFAULTS);
}

function isName(name: string): name is keyof CoreOptions {
  return Object.hasOwn(DEFAULTS, name);
}

function atLeast(resolved: CoreOptions, name: keyof CoreOptions, from: number): void {
  integerOption(name, resolved[name], { from, through: RANGES[name]?.through ?? MAX });
}

/** Room for `start` and `config` entries, which are exempt from the limits. */
const SYNC_MARGIN = 64 * RECORD_OVERHEAD;
