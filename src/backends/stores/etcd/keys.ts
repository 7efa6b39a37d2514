/** The layout and encoding of the oracle's keys in etcd. See `docs/internals/storage.md`. */
import { randomUUID } from "node:crypto";
import { createCodec, record, text, u64 } from "../../../lib/base/encoding/shape.ts";
import type { Holder } from "../shared/administration.ts";
import { FOLDERS, ItemKeys } from "../shared/items.ts";

/**
 * Identifies the leader. The key is attached to an etcd lease, so it expires if the leader dies.
 */
export interface Leader {
  /** The leader's epoch. `Fence` and `Head` use the same field name for their epochs. */
  readonly reign: bigint;
  /** A random ID that the process generates at startup. */
  readonly instance: string;
  /** The leader's client address, as HOST:PORT. Empty if an import or a rollback blocks servers. */
  readonly endpoint: string;
}

/** Commits never write the fence, so a former leader cannot delay a new one. */
export interface Fence {
  readonly reign: bigint;
  readonly instance: string;
}

/** The prefix of `instance` in a leader key that blocks all servers after an etcd rollback. */
const ROLLBACK_MARKER = "set-back";

/** Returns the leader key that blocks all servers after a rollback. */
export function createMark(reign: bigint, reason: string): Leader {
  return { reign, instance: `${ROLLBACK_MARKER} ${randomUUID()} ${reason}`, endpoint: "" };
}

export function holderOf(leader: Leader | undefined): Holder {
  if (leader === undefined) return { type: "none" };
  const { endpoint, instance } = leader;
  if (endpoint !== "") return { type: "server", endpoint };
  if (!instance.startsWith(ROLLBACK_MARKER)) return { type: "import" };
  // The marker and a random ID come first. An old mark has no reason.
  const reason = instance.split(" ").slice(2).join(" ");
  return { type: "rollback", reason: reason || "a server found an older revision" };
}

const instance = text;

export const leaderCodec = createCodec<Leader>(
  "the leader key in etcd",
  1,
  record({ reign: u64, instance, endpoint: text }),
);
export const fenceCodec = createCodec<Fence>(
  "the fence in etcd",
  1,
  record({ reign: u64, instance }),
);

export class Keys extends ItemKeys {
  /** The prefix of all of the oracle's keys. */
  readonly all: Buffer;
  readonly leader: Buffer;
  readonly fence: Buffer;
  readonly head: Buffer;
  /** A key that is never written. Deleting it is a no-op write. */
  readonly nothing: Buffer;
  /** The folder boundaries at which a long range read is split, in key order. */
  readonly cuts: readonly Buffer[];

  constructor(prefix: string) {
    super(prefix);
    const key = (name: string): Buffer => Buffer.from(`${prefix}${name}`);
    this.all = key("");
    this.leader = key("leader");
    this.fence = key("fence");
    this.head = key("head");
    this.nothing = key("nothing");
    this.cuts = ["claim", "session"].flatMap((kind) => [
      ...FOLDERS.map((folder) => key(`${kind}/${folder}`)),
      endOf(key(`${kind}/`)),
    ]);
  }

  /** Whether servers load `key` as an item. */
  isItem(key: Buffer): boolean {
    const { sequences, leases, claims, sessions } = this;
    return [sequences, leases, claims, sessions].some((prefix) => hasPrefix(key, prefix));
  }
}

export function hasPrefix(key: Buffer, prefix: Buffer): boolean {
  return prefix.equals(key.subarray(0, prefix.length));
}

/** Returns the range end for all keys that start with `prefix`. */
export function endOf(prefix: Buffer): Buffer {
  const end = Buffer.from(prefix);
  end[end.length - 1] = (end.at(-1) ?? 0) + 1; // a prefix ends in "/"
  return end;
}
