/**
 * A checkpoint is the state of a replica between two steps, as plain data. A replica restored from
 * one continues exactly as the original replica would, so a run can be replayed from its last
 * checkpoint without the earlier inputs. A checkpoint shares immutable values with the replica,
 * such as entries, images and ballots.
 */

import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { slot } from "../../lib/base/ids.ts";
import type { Prng } from "../../lib/base/prng.ts";
import type { Recovered } from "./model/effects.ts";
import { ImageQueue, type ImageQueueContents } from "./model/image.ts";
import type { CoreOptions } from "./model/options.ts";
import { PaxosReplica } from "./replica.ts";

export interface Checkpoint {
  /** The entries in memory, and the image that describes the rest of the log. */
  readonly recovered: Recovered;
  readonly images: ImageQueueContents;
  /** All other fields of `ReplicaState`, by name. */
  readonly fields: Readonly<Record<string, unknown>>;
}

/** Fields of `ReplicaState` that a checkpoint need not copy. */
const NOT_IN_FIELDS: ReadonlySet<string> = new Set([
  // passed to the constructor, or rebuilt from the log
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
  // empty between two steps
  "ops",
  "opsBytes",
  "dirty",
  "sends",
  "proposalResults",
  "readResults",
  "transferResults",
  "changeResults",
  "serve",
  "events",
  "halted",
  "pullSnapshot",
  "discardSnapshot",
  "snapshotWanted",
]);

export function takeCheckpoint({ state }: PaxosReplica): Checkpoint {
  const { node, storageId, boot, log, images } = state;
  const tail = log.slice(slot(log.cachedFrom - 1), log.last, Number.MAX_SAFE_INTEGER);
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(state)) {
    if (!NOT_IN_FIELDS.has(name)) fields[name] = copyOf(value);
  }
  return {
    recovered: { node, storageId, boot, image: state.image(), runs: [...log.runs], tail },
    images: images.contents,
    fields,
  };
}

/**
 * @param random must continue from the state of the original replica's generator. This function
 * draws nothing from it.
 */
export function restoreCheckpoint(
  { recovered, images, fields }: Checkpoint,
  options: CoreOptions,
  random: Prng,
): PaxosReplica {
  const replica = new PaxosReplica(recovered, options, UNUSED_PRNG);
  Object.assign(replica.state, copyOf(fields), { random, images: ImageQueue.of(images) });
  return replica;
}

/** Used only by the constructor. The checkpoint overwrites every value drawn from it. */
const UNUSED_PRNG: Prng = {
  next: () => 0,
  below: () => 0,
  chance: () => false,
  pick: (items) => items[0],
};

/** A deep copy that shares immutable values with `value`. */
export function copyOf<T>(value: T): T;
export function copyOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((item) => copyOf(item));
  if (value instanceof Map) {
    const map = new Map();
    for (const [key, item] of value) map.set(key, copyOf(item));
    return map;
  }
  if (value instanceof Set) return new Set(value);
  if (isImmutable(value)) return value;
  if (Object.getPrototypeOf(value) !== Object.prototype) {
    throw new TypeError(
      "copyOf cannot copy a class instance: list the field in NOT_IN_FIELDS and save it in takeCheckpoint",
    );
  }
  const copy: Record<string, unknown> = { ...value };
  for (const key in copy) {
    const item = copy[key];
    if (typeof item === "object" && item !== null) copy[key] = copyOf(item);
  }
  return copy;
}

/**
 * Whether `value` is an entry, a ballot, a log state, snapshot metadata or a byte array, none of
 * which change after they are created.
 */
export function isImmutable(value: object): boolean {
  return (
    "record" in value ||
    "prio" in value ||
    "decidedOrigin" in value ||
    "sha256" in value ||
    isBytes(value)
  );
}
