/**
 * Draws the settings of a run from its seed. Each seed enables different faults at different rates,
 * and has different, very small limits, so that rare situations become common. All durations scale
 * with the heartbeat interval. Disks and links are faster than a heartbeat, so that much happens in
 * a run, except in the profile `slow`.
 */
import { createPrng, type Prng } from "../../lib/base/prng.ts";
import { RECORD_OVERHEAD } from "../../paxos/core/model/entry.ts";
import type { CoreOptions } from "../../paxos/core/model/options.ts";
import type { DiskSettings } from "./disk.ts";
import type { FaultSettings } from "./fault.ts";
import type { NetworkSettings } from "./network.ts";
import { TOPOLOGIES } from "./topology.ts";

export const PROFILES = [
  "default",
  "slow-disk",
  "partitions",
  "crash-storm",
  "aimed",
  "members",
  "lanes",
  "calm",
  "slow",
] as const;

/**
 * The kind of fault that a simulation emphasises. In every profile, the seed selects a cluster of one
 * to seven nodes, the rates of faults, and very small limits.
 *
 * | Profile | Emphasis |
 * |---|---|
 * | `default` | A mix of faults |
 * | `slow-disk` | Slow, stalled and failed writes |
 * | `slow` | Writes, round trips and single messages that take up to three election timeouts, even after healing |
 * | `partitions` | One-way cuts, partial topologies, splits and flapping links |
 * | `crash-storm` | Power cuts and restarts |
 * | `members` | Membership changes while nodes fail |
 * | `lanes` | A stall of one of the three connections to a peer |
 * | `aimed` | Scripted faults that target one protocol rule |
 * | `calm` | No faults, for measurements |
 */
export type Profile = (typeof PROFILES)[number];

export interface WorkloadSettings {
  readonly clients: number;
  /** The maximum number of concurrent requests per client. */
  readonly burst: number;
  /** Pause between a response and the client's next requests. */
  readonly thinkUs: readonly [least: number, most: number];
  /** The pause after a burst in which every request failed. */
  readonly retryUs: readonly [least: number, most: number];
  /** How long a client waits for its responses. */
  readonly patienceUs: number;
  /** Chance that a request is a read. */
  readonly reads: number;
  /** Chance that a command is an append, and not a write. */
  readonly appends: number;
  /** Chance that requests go to a random node, and not to the leader. */
  readonly anywhere: number;
  /** The probability that a proposal at the leader specifies its epoch. */
  readonly fenced: number;
  /** Chance that a request at the leader is a confirmation. */
  readonly confirms: number;
  /** If set, leaders regularly announce a pause of this length (rule E7). */
  readonly pauseUs?: number | undefined;
  /** The maximum number of padding bytes in a command. */
  readonly paddingBytes: number;
}

/** Everything that determines a run besides its seed. Times are microseconds of virtual time. */
export interface ClusterSettings {
  readonly nodes: number;
  /**
   * The number of founding members. The other nodes are added later, in order.
   * @defaultValue all
   */
  readonly founders?: number | undefined;
  /** The priority of each node in its ballots. */
  readonly prios: readonly number[];
  /** Options of every node. */
  readonly core: Partial<CoreOptions>;
  /** Faults end after this many events, or after the last scripted fault if that is later. */
  readonly chaosEvents: number;
  /** The tick interval of each node. Differences simulate clocks that run fast or slow. */
  readonly ticksUs: readonly number[];
  /** Time from an event at a node to its turn, which reads everything that arrived by then. */
  readonly turnDelayUs: number;
  /** Whether messages are encoded and decoded in transit. */
  readonly encoded: boolean;
  readonly network: NetworkSettings;
  readonly disk: DiskSettings;
  readonly workload: WorkloadSettings;
  readonly faults: FaultSettings;
  /**
   * Whether a node restarts at the end on an empty disk (`wiped`) or on an earlier copy of its disk
   * (`rolled-back`).
   */
  readonly lostDisk: "none" | "wiped" | "rolled-back";
  /**
   * Whether the disks of healed nodes stay nearly full. The cluster must keep serving regardless
   * (rule F6).
   */
  readonly nearlyFull?: boolean | undefined;
  /** Whether the links of a minority, including the leader, become slow at the end (rule T4). */
  readonly slowMinority?: boolean | undefined;
  /** Set if disks or links stay slow when they are healed. The run then measures a catch-up. */
  readonly slow?:
    | {
        /** The longest time that it takes to send, store and acknowledge one message. */
        readonly stepUs: number;
        /** The disk of each node, which replaces `disk`. */
        readonly disks: readonly DiskSettings[];
      }
    | undefined;
}

export function diskOf({ slow, disk }: ClusterSettings, index: number): DiskSettings {
  return slow?.disks[index] ?? disk;
}

const SIZES: Readonly<Partial<Record<Profile, readonly [number, ...number[]]>>> = {
  aimed: [5],
  members: [6, 7, 8, 9],
  lanes: [3, 3, 5],
  calm: [3, 5],
  slow: [3, 3, 3, 5],
};
const TICK_MS = 10;
const TICK_US = TICK_MS * 1000;
/** A limit in bytes or entries that no simulation reaches. */
const ANY_SIZE = 2 ** 20;

/** Draws the settings for a seed and a profile. The result is the same on every machine. */
export function drawSettings(seed: number, profile: Profile): ClusterSettings {
  const prng = createPrng(seed);
  const calm = profile === "calm";
  const nodes = prng.pick(SIZES[profile] ?? [3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5, 1, 2, 4, 7]);
  const heartbeatTicks = prng.pick([2, 3, 3, 4, 5]);
  const skewed = !calm && prng.chance(0.3);
  const ticksUs = Array.from({ length: nodes }, () =>
    skewed ? Math.floor(TICK_US * 2 ** (2 * prng.next() - 1)) : TICK_US,
  );
  /** The shortest time between two heartbeats of a node. */
  const beatUs = heartbeatTicks * Math.min(...ticksUs);
  const core = drawCore(prng, profile, heartbeatTicks);
  const electionUs = (core.electionTicks ?? 0) * TICK_US;
  const hasPauses = (profile === "partitions" || profile === "crash-storm") && seed % 3 === 1;
  const pauses = hasPauses ? { pauseUs: 4 * electionUs } : {};
  const settings: ClusterSettings = {
    nodes,
    prios: drawPrios(prng, nodes),
    core,
    chaosEvents: 5_000 + prng.below(600),
    ticksUs,
    turnDelayUs: prng.pick([0, 20, 200]),
    encoded: prng.chance(0.05),
    network: drawNetwork(prng, profile, { beatUs, electionUs }),
    disk: drawDisk(prng, profile, beatUs),
    workload: { ...drawWorkload(prng, nodes, beatUs, electionUs), ...pauses },
    faults: drawFaults(prng, profile, electionUs),
    lostDisk:
      nodes < 3 || calm ? "none" : prng.pick(["none", "none", "none", "wiped", "rolled-back"]),
  };
  const snapshots = calm ? {} : drawSnapshots(createPrng(seed ^ 0x5ca9));
  const lostSnapshots = {
    chance: snapshots.snapshotEntries !== undefined && nodes > 2 ? 0.1 : 0,
    seed: seed ^ 0x105e5,
  };
  const rottenSnapshots = { ...lostSnapshots, seed: seed ^ 0x707 };
  const fullDisk = { chance: !calm && prng.chance(0.25) ? 0.3 : 0, seed: prng.below(2 ** 32) };
  const handovers = createPrng(seed ^ 0x7a4f);
  const transfers = { chance: handovers.pick([0, 0.1, 0.4]), seed: handovers.below(2 ** 32) };
  const transferTicks = heartbeatTicks * (1 + handovers.below(6));
  const maxWriteBytes = createPrng(seed ^ 0x3a17).pick([100, 400, 2_000, ANY_SIZE]);
  const filling = createPrng(seed ^ 0xf111);
  const nearlyFull = !calm && filling.chance(0.2);
  const joining = createPrng(seed ^ 0x3e3b);
  const lowDiskEntryBytes = nearlyFull ? ANY_SIZE : filling.pick([50, 200, ANY_SIZE]);
  const lanes = profile === "lanes" ? { stalledLanes: { chance: 0.6, seed: seed ^ 0x1a9e } } : {};
  if (profile === "members") {
    return {
      ...settings,
      founders: joining.pick([1, 3, 3, 3, 5]),
      lostDisk: "none",
      core: { ...core, ...snapshots, transferTicks, maxWriteBytes, lowDiskEntryBytes },
      faults: {
        ...settings.faults,
        transfers,
        changes: { chance: joining.pick([0.5, 0.9]), seed: joining.below(2 ** 32) },
      },
    };
  }
  const complete: ClusterSettings = {
    ...settings,
    nearlyFull,
    slowMinority: profile === "lanes" && seed % 4 === 2,
    core: { ...core, ...snapshots, transferTicks, maxWriteBytes, lowDiskEntryBytes },
    faults: { ...settings.faults, fullDisk, lostSnapshots, rottenSnapshots, transfers, ...lanes },
  };
  return profile === "slow" ? slowDown(complete, electionUs, prng) : complete;
}

/**
 * Makes writes, round trips or transfers take up to several election timeouts, alone or together.
 * The faults and the clients slow down accordingly, but the timeouts of the nodes do not.
 */
function slowDown(settings: ClusterSettings, electionUs: number, prng: Prng): ClusterSettings {
  const { nodes, core, disk, network, workload, faults } = settings;
  const slowest = prng.pick(["write", "round-trip", "transfer"] as const);
  const drawUs = (part: typeof slowest): number =>
    part === slowest || prng.chance(0.3) ? Math.ceil(electionUs * prng.pick([0.7, 1.5, 3])) : 200;
  const writeUs = drawUs("write");
  const roundTripUs = drawUs("round-trip");
  const transferUs = drawUs("transfer");
  const stepUs = writeUs + roundTripUs + transferUs;
  const upTo = (us: number) => [Math.floor(us * prng.pick([0.5, 0.9])), Math.ceil(us)] as const;
  const slowDisk = { ...disk, writeUs: upTo(writeUs), readUs: upTo(writeUs * prng.next() ** 4) };
  const messageBytes = 400;
  return {
    ...settings,
    slow: {
      stepUs,
      disks: Array.from({ length: nodes }, () => (prng.chance(0.8) ? slowDisk : disk)),
    },
    core: {
      ...core,
      maxAcceptBytes: messageBytes,
      maxFetchBytes: messageBytes,
      promiseInlineBytes: prng.pick([0, messageBytes / 4]),
      snapshotChunkBytes: messageBytes / 4,
      snapshotWindowBytes: 4 * messageBytes,
      snapshotTicks: core.progressTicks ?? 0,
    },
    network: {
      ...network,
      latencyUs: upTo(roundTripUs / 2),
      laneBytesPerMs: (messageBytes * 1_000) / transferUs,
    },
    workload: { ...workload, retryUs: [stepUs >> 2, stepUs], patienceUs: 20 * stepUs },
    faults: { ...faults, everyUs: [stepUs, 8 * stepUs] },
  };
}

/** Uses a separate random source, so that the seed's other settings do not depend on it. */
function drawSnapshots(prng: Prng): Partial<CoreOptions> {
  if (prng.chance(0.35)) return {};
  const snapshotChunkBytes = prng.pick([16, 64, 400]);
  return {
    snapshotEntries: prng.pick([3, 10, 30, 100, ANY_SIZE]),
    snapshotBytes: prng.pick([300, 2_000, ANY_SIZE]),
    maxRetainedBytes: prng.pick([1, 1_000, 10_000]),
    snapshotChunkBytes,
    snapshotWindowBytes: snapshotChunkBytes * prng.pick([1, 4]),
    snapshotTicks: 30 + prng.below(120),
  };
}

function drawPrios(prng: Prng, nodes: number): number[] {
  const differ = prng.chance(0.5);
  return Array.from({ length: nodes }, () => (differ ? prng.below(4) : 0));
}

function drawCore(prng: Prng, profile: Profile, heartbeatTicks: number): Partial<CoreOptions> {
  const aimed = profile === "aimed";
  const heartbeatSlack = prng.pick([1, 2, 2, 3]);
  const electionTicks = Math.ceil(heartbeatTicks * (heartbeatSlack + 1) * (1.1 + prng.next())) + 1;
  const around = (factor: number): number =>
    Math.max(1, Math.ceil(electionTicks * factor * (0.7 + 0.6 * prng.next())));
  const maxEntryBytes = 256;
  const maxUncommittedEntries = prng.pick([4, 8, 16, 64]);
  const maxUncommittedBytes = prng.pick([400, 1_500, 6_000]);
  return {
    tickMs: TICK_MS,
    heartbeatTicks,
    heartbeatSlack,
    electionTicks,
    checkQuorumTicks: Math.max(heartbeatTicks * heartbeatSlack, around(1)),
    // An attack needs a candidate that waits long for promises, and voters that do not wait long.
    campaignTicks: Math.max(4 * heartbeatTicks, around(aimed ? prng.pick([1, 4]) : 1)),
    graceTicks: aimed ? prng.pick([1, heartbeatTicks]) : Math.max(4 * heartbeatTicks, around(1)),
    rebidTicks: heartbeatTicks * (1 + prng.below(4)),
    retransmitTicks: heartbeatTicks * (2 + prng.below(3)),
    diskStallTicks: around(2),
    progressTicks: around(5),
    probationTicks: heartbeatTicks * (1 + prng.below(3)),
    decideTicks: heartbeatTicks % 2,
    decidedFlushTicks: 1 + prng.below(2 * heartbeatTicks),
    readTicks: around(1),
    hintTicks: around(0.5),
    maxEntryBytes,
    maxUncommittedBytes,
    maxUncommittedEntries,
    maxProposals: maxUncommittedEntries * prng.pick([1, 4]),
    maxSyncBytes:
      maxUncommittedBytes + maxEntryBytes + 64 * RECORD_OVERHEAD + prng.pick([0, 500, ANY_SIZE]),
    maxAcceptBytes: prng.pick([60, 120, 250, 1_000]),
    maxInflightMessages: 1 + prng.below(4),
    maxInflightBytes: prng.pick([200, 1_000, ANY_SIZE]),
    promiseInlineBytes: aimed ? 0 : prng.pick([0, 200, ANY_SIZE]),
    maxFetchBytes: prng.pick(aimed ? [60, 150] : [150, 500, 3_000]),
    cacheBytes: prng.pick([0, 1_500, 6_000, 40_000]), // an entry takes some 550 bytes in the cache
    maxUnpersistedBytes: prng.pick([500, 3_000, ANY_SIZE]),
    maxUnappliedEntries: prng.pick([8, 64, 1_000]),
    maxWaitingReads: prng.pick([2, 16, 64]),
  };
}

function drawNetwork(
  prng: Prng,
  profile: Profile,
  { beatUs, electionUs }: { readonly beatUs: number; readonly electionUs: number },
): NetworkSettings {
  const latencyUs = [50, Math.floor(beatUs * prng.pick([0.02, 0.1, 0.25]))] as const;
  if (profile === "calm") {
    return {
      latencyUs,
      tail: 0,
      tailUs: 0,
      loss: 0,
      duplication: 0,
      echo: 0,
      echoUs: 0,
      reordering: 0,
      bytesPerMs: 0,
    };
  }
  return {
    latencyUs,
    tail: sometimes(prng, 0.05),
    tailUs: beatUs * 4,
    loss: sometimes(prng, profile === "aimed" ? 0.4 : 0.06),
    duplication: sometimes(prng, 0.05),
    echo: prng.chance(0.2) ? 0.3 : sometimes(prng, 0.05),
    echoUs: Math.floor(electionUs * prng.pick([1, 4])),
    reordering: sometimes(prng, 0.2),
    bytesPerMs: prng.pick([0, 0, 0, 2_000]),
  };
}

function drawDisk(prng: Prng, profile: Profile, beatUs: number): DiskSettings {
  const slow = profile === "slow-disk";
  const share = slow ? prng.pick([0.3, 0.6]) : prng.pick([0.01, 0.05, 0.2]);
  return {
    writeUs: [slow ? Math.floor(beatUs * 0.1) : 20, Math.floor(beatUs * share)],
    readUs: [20, Math.floor(beatUs * 0.05)],
    tail: profile === "calm" ? 0 : sometimes(prng, slow ? 0.1 : 0.02),
    tailUs: beatUs * 6,
    durableAtCut: prng.pick([0, 0.5, 1]),
  };
}

function drawWorkload(
  prng: Prng,
  nodes: number,
  beatUs: number,
  electionUs: number,
): WorkloadSettings {
  // One or two nodes exchange few messages, so the same number of events takes much longer.
  const slowness = nodes < 3 ? 8 / nodes : 1;
  return {
    clients: 2 + prng.below(4),
    burst: prng.pick([2, 4, 8, 12]),
    thinkUs: [100, Math.floor(beatUs * slowness * prng.pick([0.1, 0.3, 0.6]))],
    retryUs: [Math.floor(beatUs * 0.1), Math.floor(beatUs * slowness)],
    patienceUs: Math.floor(electionUs * prng.pick([0.3, 1, 3])),
    reads: prng.pick([0.05, 0.15, 0.3]),
    appends: prng.pick([0, 0.3, 0.7]),
    anywhere: prng.pick([0.02, 0.1, 0.3]),
    fenced: prng.pick([0, 0.3]),
    confirms: prng.pick([0, 0.1]),
    paddingBytes: prng.pick([0, 0, 40, 200]),
  };
}

/** The kinds of faults whose weight a profile fixes. The seed draws the others. */
const WEIGHTS: Readonly<Record<Profile, Partial<FaultSettings["weights"]>>> = {
  default: {},
  "slow-disk": { diskStall: 6, writeError: 2, crash: 3 },
  partitions: { topology: 8, flapping: 2 },
  "crash-storm": { crash: 10, pause: 2 },
  aimed: { attack: 6, topology: 1, crash: 1, pause: 0.5, diskStall: 0.5, duplicate: 0 },
  members: { duplicate: 0 },
  lanes: { topology: 1, crash: 2, falseHint: 3 },
  calm: {},
  slow: {},
};

function drawFaults(prng: Prng, profile: Profile, electionUs: number): FaultSettings {
  const often = WEIGHTS[profile];
  const weight = (kind: keyof FaultSettings["weights"], usual: number): number =>
    often[kind] ?? (prng.chance(0.6) ? usual : 0);
  const rest = TOPOLOGIES.filter((topology) => topology !== "full" && prng.chance(0.5));
  const gap = electionUs * prng.pick([0.4, 0.8, 1.5]);
  const lasts = electionUs * prng.pick([0.3, 1, 2]);
  return {
    everyUs: profile === "calm" ? undefined : [Math.floor(gap * 0.3), Math.floor(gap * 2)],
    weights: {
      crash: weight("crash", 4),
      pause: weight("pause", 2),
      topology: weight("topology", 4),
      flapping: weight("flapping", 1),
      diskStall: weight("diskStall", 2),
      writeError: weight("writeError", 1),
      falseHint: weight("falseHint", 1),
      sendBlocked: weight("sendBlocked", 1),
      duplicate: weight("duplicate", 0.5),
      attack: often.attack ?? 0,
    },
    fullDisk: { chance: 0, seed: 0 },
    lastsUs: [Math.floor(lasts * 0.1), Math.floor(lasts * 2)],
    atLeader: prng.pick([0.4, 0.6, 0.9]),
    topologies: ["isolate", ...rest],
    told: prng.pick([0, 0.5, 0.9]),
  };
}

/** Returns 0 for half of the seeds, and otherwise a probability of up to `most`. */
function sometimes(prng: Prng, most: number): number {
  return prng.chance(0.5) ? 0 : most * prng.next();
}
