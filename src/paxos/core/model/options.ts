import { OracleError } from "../../../base/errors.ts";
import { integerOption } from "../../../base/options.ts";
import { PAYLOAD_BYTES_MAX, RECORD_OVERHEAD } from "./entry.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/** Names in `...Ticks` are times in ticks, names in `...Bytes` are sizes in bytes. */
const DEFAULTS = {
  /**
   * Length of a tick in ms. Converts ticks to time where a pause of the process must count (rule
   * Q0).
   */
  tickMs: 10,
  /** Time between heartbeats. */
  heartbeatTicks: 10,
  /** Heartbeats that a peer may miss before it counts as disconnected. */
  heartbeatSlack: 3,
  /** Time without a leader before a node campaigns: between this and twice as long, at random. */
  electionTicks: 100,
  /** A leader that is not connected to a quorum for this long steps down. */
  checkQuorumTicks: 100,
  /** A campaign without progress ends after this long. */
  campaignTicks: 100,
  /** After a promise, a node promises no other candidate for this long, nor campaigns (rule P1). */
  graceTicks: 100,
  /**
   * A leader campaigns again if a member has been held back by a higher promise for this long (rule
   * Q3).
   */
  rebidTicks: 20,
  /**
   * Time that a follower has to take over in a leadership transfer; proposals are refused meanwhile
   * (rule T3).
   */
  transferTicks: 50,
  /**
   * Messages without an acknowledgement are sent again after this long. A fetch without a reply is
   * repeated, if possible from another peer.
   */
  retransmitTicks: 30,
  /** A leader steps down if a write takes longer than this. */
  diskStallTicks: 300,
  /** A leader that has a quorum but decides nothing for this long steps down. */
  progressTicks: 500,
  /**
   * After a start, the longest time that a node waits for its peers to report a rolled-back disk
   * (rule I4).
   */
  probationTicks: 50,
  /**
   * After this long without new entries, a leader sends a message of its own to tell what is
   * decided (rule D3).
   */
  decideTicks: 1,
  /** If only `decidedThrough` has changed, it is written after this long. */
  decidedFlushTicks: 10,
  /** A read or confirmation fails after this long. */
  readTicks: 100,
  /**
   * After a lost connection to the leader, the time for which a node may campaign early (rule E6).
   */
  hintTicks: 50,
  /** Largest payload of a proposal. */
  maxEntryBytes: 4 * MIB,
  /**
   * Largest payload that a leader takes while its disk is nearly full. Sixteen of that size are
   * taken in each heartbeat interval.
   */
  lowDiskEntryBytes: 8 * KIB,
  /** Undecided records at a leader; above it, proposals are refused. */
  maxUncommittedBytes: 32 * MIB,
  maxUncommittedEntries: 16_384,
  /** Proposals without an outcome, at any node. */
  maxProposals: 65_536,
  /**
   * Records of one sync. It must hold every undecided entry and one more, because a sync cannot be
   * split.
   */
  maxSyncBytes: 48 * MIB,
  maxAcceptBytes: MIB,
  maxInflightMessages: 64,
  maxInflightBytes: 16 * MIB,
  /** Records that a promise may include. */
  promiseInlineBytes: 256 * KIB,
  /** Records in one answer to a fetch. */
  maxFetchBytes: MIB,
  /** Heap for decided entries that are kept for peers a little behind. */
  cacheBytes: 64 * MIB,
  /** Records that a node appends before its disk has them. */
  maxUnpersistedBytes: 64 * MIB,
  /**
   * Records in one write to the disk. A single message or proposal may bring more. A write is
   * encoded in one go, and nothing else runs meanwhile: 2 MiB take 2 to 10 ms. With more in each, a
   * disk whose flushes take 100 ms and longer stores more.
   */
  maxWriteBytes: 2 * MIB,
  /** Decided entries that the leader's state machine has not applied. */
  maxUnappliedEntries: 65_536,
  /** Reads and confirmations that wait, at any node. */
  maxWaitingReads: 65_536,
  /**
   * A snapshot is taken once this many entries, or `snapshotBytes`, were applied since the last
   * one.
   */
  snapshotEntries: 100_000,
  /**
   * Bytes of applied records after which a snapshot is taken. With either limit, the records must
   * have at least a quarter of the last snapshot's size, so that a large state is not written again
   * for few changes.
   */
  snapshotBytes: 64 * MIB,
  /**
   * Log that is kept for a peer that is pulling a snapshot, although newer snapshots cover it (rule
   * S4).
   */
  maxRetainedBytes: 256 * MIB,
  /** Bytes of a snapshot in one message. */
  snapshotChunkBytes: 256 * KIB,
  /** Bytes of a snapshot that were requested and are not on disk yet. */
  snapshotWindowBytes: 4 * MIB,
  /** Average rate of a pull. It leaves room for the other work of both nodes. */
  snapshotBytesPerSecond: 32 * MIB,
  /** A pull without progress is given up after this long, and another source is tried. */
  snapshotTicks: 500,
} as const;

export type CoreOptions = { readonly [Name in keyof typeof DEFAULTS]: number };

/** The longest message that a transport must carry. No option can ask for a longer one. */
export const MESSAGE_BYTES_MAX = 256 * MIB;
/** Largest number of entries in one message: it bounds the objects that a message decodes to. */
export const MESSAGE_ENTRIES_MAX = 1_048_576;

const MAX = 2 ** 40;
/** Bytes of records in one message. Leaves room for the message's other fields. */
const RECORDS_BYTES_MAX = 192 * MIB;

/** Options whose least value is not 1, or whose greatest is not `MAX`. */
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
 * Fills in defaults, and checks each value and how they fit together.
 * @throws OracleError TSO_INVALID_OPTION, naming the option, its value and the limit
 */
export function resolveCoreOptions(
  options: { readonly [Name in keyof CoreOptions]?: number | undefined } = {},
): CoreOptions {
  const resolved: Record<keyof CoreOptions, number> = { ...DEFAULTS };
  for (const [name, value] of Object.entries(options)) {
    if (!isName(name))
      throw new OracleError(
        "TSO_INVALID_OPTION",
        `${name} is no option of the log: there are ${Object.keys(DEFAULTS).join(", ")}`,
      );
    if (value !== undefined) resolved[name] = value;
  }
  for (const name of Object.keys(DEFAULTS).filter(isName))
    atLeast(resolved, name, RANGES[name]?.from ?? 1);
  // A follower must not campaign before it can notice that its leader is gone.
  atLeast(resolved, "electionTicks", resolved.heartbeatTicks * (resolved.heartbeatSlack + 1) + 1);
  atLeast(resolved, "checkQuorumTicks", resolved.heartbeatTicks * resolved.heartbeatSlack);
  // A sync cannot be split (A2), so it must hold the longest undecided tail: the limit of undecided
  // bytes, the entry that exceeded it, and the entries that no limit applies to.
  atLeast(
    resolved,
    "maxSyncBytes",
    resolved.maxUncommittedBytes + resolved.maxEntryBytes + SYNC_MARGIN,
  );
  atLeast(resolved, "maxProposals", resolved.maxUncommittedEntries);
  atLeast(resolved, "snapshotWindowBytes", resolved.snapshotChunkBytes);
  return resolved;
}

function isName(name: string): name is keyof CoreOptions {
  return Object.hasOwn(DEFAULTS, name);
}

function atLeast(resolved: CoreOptions, name: keyof CoreOptions, from: number): void {
  integerOption(name, resolved[name], { from, through: RANGES[name]?.through ?? MAX });
}

/** Room for Start and configuration entries, which no limit applies to. */
const SYNC_MARGIN = 64 * RECORD_OVERHEAD;
