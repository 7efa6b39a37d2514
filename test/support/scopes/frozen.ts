/**
 * Takes a replica apart into plain values (`freeze`) and puts it together again (`thaw`). The next
 * step depends only on these values: what is left out here is also gone from the replica that
 * continues. So two replicas with equal values have the same future, and no other argument is
 * needed.
 *
 * What is left out, and why no interesting behaviour is lost:
 *
 * - The clock. Every replica continues at tick 0. Its happiness, grace period, rate limits and
 *   resend timers have run out long ago; its leadership and its campaign have not. That is as if,
 *   between any two inputs, more time had passed than any rule waits for, except check-quorum and
 *   the end of a campaign, which are inputs of their own. A rule that would have refused or delayed
 *   something within a shorter time has the same effect as the loss of a message.
 * - What only heartbeat replies change and use (rounds, answers, claims, happiness), and reads.
 *   Neither is explored, which is a published limit (docs/internals/testing.md).
 * - How far entries were handed out and applied. This is computed from the start of the log at each
 *   step, and checked each time. The state machine has applied its newest snapshot's entries.
 * - The numbers of batches: only their order matters.
 */
import { type NodeId, type Slot, slot } from "../../../src/lib/base/ids.ts";
import type { Prng } from "../../../src/lib/base/prng.ts";
import { copyOf, isImmutable } from "../../../src/paxos/core/checkpoint.ts";
import { type Image, ImageQueue, type PersistOp } from "../../../src/paxos/core/model/image.ts";
import type { CoreOptions } from "../../../src/paxos/core/model/options.ts";
import type { SnapshotMeta } from "../../../src/paxos/core/model/snapshot.ts";
import { PaxosReplica } from "../../../src/paxos/core/replica.ts";
import type { ReplicaState } from "../../../src/paxos/core/state.ts";
import { type Log, type Logs, runsOf } from "./logs.ts";

export interface Disk {
  readonly image: Image;
  /** Includes the compacted entries, so that the checks can compare them. No replica gets those. */
  readonly log: Log;
  /** Every snapshot that the node has taken, oldest first. */
  readonly snapshots: readonly SnapshotMeta[];
}

interface Batch {
  readonly image: Image;
  readonly ops: readonly PersistOp[];
}

export interface Frozen {
  readonly boot: number;
  readonly disk: Disk;
  /** The batches in flight to the disk, oldest first. */
  readonly batches: readonly Batch[];
  /** The image that the rules work with, ahead of the disk. */
  readonly memory: Image;
  readonly log: Log;
  readonly cachedFrom: Slot;
  readonly role: ReplicaState["role"];
  readonly highestBallotRound: number;
  /** All other fields of `ReplicaState`, by their names. */
  readonly rest: Readonly<Record<string, unknown>>;
}

/**
 * Fields of `ReplicaState` that are restored from the images and the log, are empty between two
 * steps, or are left out for the reasons above.
 */
const NOT_IN_REST: ReadonlySet<string> = new Set([
  ...[
    "node",
    "storageId",
    "boot",
    "options",
    "random",
    "images",
    "log",
    "promised",
    "accepted",
    "cut",
    "role",
  ],
  ...[
    "ops",
    "opsBytes",
    "dirty",
    "sends",
    "proposalResults",
    "readResults",
    "serve",
    "events",
    "halted",
  ],
  ...[
    "now",
    "nowMs",
    "election",
    "claims",
    "probation",
    "forwarded",
    "appliedThrough",
    "handedOut",
    "decidedUnsavedSince",
  ],
]);

/** A generator without randomness: the core draws only times, which are not explored. */
export const CONSTANT_PRNG: Prng = {
  next: () => 0,
  below: () => 0,
  chance: () => false,
  pick: (items) => items[0],
};

export function storageOf(node: NodeId): string {
  return `disk-${node}`;
}

/** Takes a replica apart. Do not use `replica` afterwards. */
export function freeze(
  replica: ReplicaState,
  logs: Logs,
  before: Pick<Frozen, "disk" | "batches">,
): Frozen {
  const { log, role, boot } = replica;
  const rest: Record<string, unknown> = { unsaved: replica.decidedUnsavedSince !== undefined };
  for (const [name, value] of Object.entries(replica)) {
    if (!NOT_IN_REST.has(name)) rest[name] = value instanceof Map ? sorted(value) : value;
  }
  if (replica.fetching !== undefined) {
    rest["fetching"] = { ...replica.fetching, sentAt: 0, probedAt: longAgo(replica.options) };
  }
  resetTimers(role, replica.options);
  const memory = replica.image();
  return {
    ...before,
    boot,
    memory,
    log: logs.of([
      ...before.disk.log.entries.slice(0, log.cachedFrom - 1),
      ...log.slice(slot(log.cachedFrom - 1), log.last, Number.MAX_SAFE_INTEGER),
    ]),
    cachedFrom: log.cachedFrom,
    role,
    // Only the maximum of this and the promise is ever used, and the promise never goes down.
    highestBallotRound: Math.max(replica.election.highestBallotRound, memory.promised.round),
    rest,
  };
}

/** Makes a replica from the values. It shares nothing with `frozen` that a step can change. */
export function thaw(frozen: Frozen, node: NodeId, options: CoreOptions): PaxosReplica {
  const { boot, memory, log, cachedFrom } = frozen;
  const tail = log.entries.slice(cachedFrom - 1);
  const replica = new PaxosReplica(
    { node, storageId: storageOf(node), boot, image: memory, runs: runsOf(log), tail },
    options,
    CONSTANT_PRNG,
  );
  const images = new ImageQueue(frozen.disk.image);
  for (const { image, ops } of frozen.batches) images.handOut(image, ops, { tick: 0, bytes: 0 });
  const { unsaved, ...rest } = frozen.rest;
  const { state } = replica;
  state.election.highestBallotRound = frozen.highestBallotRound;
  // This makes the next tick write `decidedThrough`, even if there is nothing else to write.
  const decidedUnsavedSince = unsaved === true ? 1 - options.decidedFlushTicks : undefined;
  Object.assign(state, copyOf(rest), {
    images,
    role: copyOf(frozen.role),
    probation: undefined,
    decidedUnsavedSince,
  });
  state.appliedThrough = state.snapshots.newest?.slot ?? slot(0);
  return replica;
}

/** Starts a replica on a disk. `thaw` ends its probation (I4). */
export function boot(
  { image, log, snapshots }: Disk,
  node: NodeId,
  number: number,
  options: CoreOptions,
): PaxosReplica {
  const recovered = {
    node,
    storageId: storageOf(node),
    boot: number,
    image,
    runs: runsOf(log),
    tail: log.entries,
    snapshot: snapshots.findLast((meta) => meta.slot <= image.decidedThrough),
  };
  return new PaxosReplica(recovered, options, CONSTANT_PRNG);
}

/** Sorts a map whose order has no meaning, so that equal states have equal texts. */
function sorted(map: ReadonlyMap<number, unknown>): ReadonlyMap<number, unknown> {
  return new Map([...map].sort(([a], [b]) => a - b));
}

export function ticks(count: number): { readonly type: "tick" }[] {
  return Array.from({ length: count }, () => ({ type: "tick" as const }));
}

function resetTimers(role: ReplicaState["role"], options: CoreOptions): void {
  switch (role.type) {
    case "follower":
      role.syncRequestAt = 0;
      return;
    case "candidate":
      role.deadline = options.campaignTicks;
      if (role.recovery?.fetching !== undefined) {
        role.recovery.fetching = {
          ...role.recovery.fetching,
          sentAt: 0,
          probedAt: longAgo(options),
        };
      }
      return;
    default:
      role.lastQuorumTick = -(options.heartbeatSlack * options.heartbeatTicks + 1);
      role.lastQuorumMs = 0;
      role.lastDecidedTick = 0;
      for (const peer of role.peers.values()) {
        Object.assign(peer, { progressAt: longAgo(options), pausedUntil: 0, promiseShownFrom: 0 });
      }
  }
}

function longAgo({ retransmitTicks }: CoreOptions): number {
  return -retransmitTicks;
}

const texts = new WeakMap<object, string>();

/** Returns a string that is equal for equal values. An entry is identified by its chain. */
export function textOf(value: unknown): string {
  if (typeof value !== "object" || value === null) return `${value}`;
  if (Array.isArray(value)) return `[${value.map(textOf).join()}]`;
  if (value instanceof Map) {
    // The map's order is preserved, because rules iterate over it.
    return `{${[...value].map(([key, item]) => `${textOf(key)}=${textOf(item)}`).join()}}`;
  }
  if (value instanceof Set) return `{${[...value].map(textOf).sort().join()}}`;
  if (value instanceof Uint8Array) return Buffer.from(value).toString("hex");
  if ("record" in value && "chain" in value) return `#${value.chain}`;
  return isImmutable(value) ? remembered(value, () => recordText(value)) : recordText(value);
}

function remembered(value: object, text: () => string): string {
  const known = texts.get(value);
  if (known !== undefined) return known;
  const made = text();
  texts.set(value, made);
  return made;
}

function recordText(value: object): string {
  let text = "(";
  // Sorting the keys is much cheaper than sorting the texts, which repeats at every level.
  for (const key of Object.keys(value).sort()) {
    const item = Reflect.get(value, key);
    if (item !== undefined) text += `${key}:${textOf(item)},`;
  }
  return `${text})`;
}

/** Serialises all values of a frozen replica. */
export function frozenText({
  boot: number,
  disk,
  batches,
  memory,
  log,
  cachedFrom,
  role,
  highestBallotRound,
  rest,
}: Frozen): string {
  const onTheWay = batches.map(({ image, ops }) => `${imageText(image)}${textOf(ops)}`);
  return `${number}|${diskText(disk)}|${onTheWay.join()}|${imageText(memory)}|${log.id}.${cachedFrom}|${textOf(role)}|${highestBallotRound}|${textOf(rest)}`;
}

export function diskText({ image, log, snapshots }: Disk): string {
  return `${imageText(image)}${log.id}[${snapshots.map(({ id }) => id)}]`;
}

function imageText(image: Image): string {
  return remembered(image, () => textOf(image));
}
