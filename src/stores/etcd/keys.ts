/** The layout and encoding of the oracle's keys in etcd. See `docs/operations/etcd.md`. */
import {
  createCodec,
  createFormatsCodec,
  list,
  record,
  type Shape,
  text,
  u64,
  whole,
} from "../../base/encoding/shape.ts";
import type { KeyValue } from "../../gen/etcdserverpb/rpc.ts";
import { changeShape, changeShapeOfFormat3, formatOfChanges } from "../../oracle/rules/codec.ts";
import type { OracleChange } from "../../oracle/rules/state.ts";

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

/** Identifies the last commit. Every commit writes the head, which links them into a chain. */
export interface Head {
  readonly reign: bigint;
  /** The number of the last commit in this epoch. Each attempt has a distinct number. */
  readonly commit: number;
  /** The last commits of earlier epochs, newest first. Resolves commits whose response was lost. */
  readonly ended: readonly { readonly reign: bigint; readonly commit: number }[];
  /** The clock, high water, fence and limits, and the global values of claims and sessions. */
  readonly changes: readonly OracleChange[];
}

/** The prefix of `instance` in a leader key that blocks all servers after an etcd rollback. */
export const ROLLBACK_MARKER = "set-back";

/** The maximum number of earlier epochs in `Head.ended`. */
export const ENDED_MAX = 8;

/** Serials are padded to this many digits, so that a session's answers sort by serial. */
const SERIAL_DIGITS = String(Number.MAX_SAFE_INTEGER).length;

/**
 * There can be a million claims, and etcd scans every key in a range for each page that it returns.
 * Claims and sessions are therefore spread over folders, which are read one at a time.
 */
const FOLDERS: readonly string[] = Array.from({ length: 256 }, (_, folder) =>
  folder.toString(16).padStart(2, "0"),
);

const instance = text;
const commitNumber = whole();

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

/** The shape of a change in releases without claims. */
const firstChange = changeShape as Shape<OracleChange>;

const headShape = (change: Shape<OracleChange>): Shape<Head> =>
  record({
    reign: u64,
    commit: commitNumber,
    ended: list(record({ reign: u64, commit: commitNumber }), ENDED_MAX),
    changes: list(change),
  });

/**
 * Once claim settings exist, the head uses format 3. A release without claims cannot decode it, and
 * therefore cannot serve while ignoring the claim keys.
 */
export const headCodec = createFormatsCodec<Head>(
  "the head in etcd",
  new Map([
    [1, headShape(firstChange)],
    [3, headShape(changeShapeOfFormat3)],
  ]),
  ({ changes }) => formatOfChanges(changes),
);

/** Encodes items that have separate keys. Names can be long, so they are stored only in the key. */
const itemCodec = createFormatsCodec<OracleChange>(
  "a value in etcd",
  new Map([
    [1, firstChange],
    [3, changeShapeOfFormat3],
  ]),
  (change) => formatOfChanges([change]),
);

export class Keys {
  /** The prefix of all of the oracle's keys. */
  readonly all: Buffer;
  readonly leader: Buffer;
  readonly fence: Buffer;
  readonly head: Buffer;
  /** A key that is never written. Deleting it is a no-op write. */
  readonly nothing: Buffer;
  /** This prefix and the next three contain the items of the state. */
  readonly sequences: Buffer;
  readonly leases: Buffer;
  readonly claims: Buffer;
  readonly sessions: Buffer;
  /** The folder boundaries at which a long range read is split, in key order. */
  readonly cuts: readonly Buffer[];

  constructor(prefix: string) {
    const key = (name: string): Buffer => Buffer.from(`${prefix}${name}`);
    this.all = key("");
    this.leader = key("leader");
    this.fence = key("fence");
    this.head = key("head");
    this.nothing = key("nothing");
    this.sequences = key("seq/");
    this.leases = key("lease/");
    this.claims = key("claim/");
    this.sessions = key("session/");
    this.cuts = ["claim", "session"].flatMap((kind) => [
      ...FOLDERS.map((folder) => key(`${kind}/${folder}`)),
      endOf(key(`${kind}/`)),
    ]);
  }

  sequence(name: string): Buffer {
    return Buffer.concat([this.sequences, Buffer.from(name)]);
  }

  lease(id: number): Buffer {
    return Buffer.concat([this.leases, Buffer.from(`${id}`)]);
  }

  /** The length prefix distinguishes claim "b/c" of sequence "a" from claim "c" of "a/b". */
  claim(sequence: string, name: string): Buffer {
    const claim = Buffer.from(`${Buffer.byteLength(sequence)}:${sequence}/${name}`);
    return Buffer.concat([this.claims, Buffer.from(`${folderOf(claim)}/`), claim]);
  }

  session(id: number): Buffer {
    return this.#inSession(id, "");
  }

  /** Answers are stored under the key of their session, and sort by serial. */
  answer(id: number, serial: number): Buffer {
    return this.#inSession(id, `/${String(serial).padStart(SERIAL_DIGITS, "0")}`);
  }

  /** Returns the range end for a session and its answers. "0" is the character after "/". */
  endOfSession(id: number): Buffer {
    return this.#inSession(id, "0");
  }

  #inSession(id: number, rest: string): Buffer {
    const folder = FOLDERS[id % FOLDERS.length] ?? "";
    return Buffer.concat([this.sessions, Buffer.from(`${folder}/${id}${rest}`)]);
  }

  /** Returns `undefined` for a change that is not stored under a separate key. */
  keyOf(change: OracleChange): Buffer | undefined {
    switch (change.type) {
      case "sequence":
        return this.sequence(change.key);
      case "lease":
        return this.lease(change.lease.id);
      case "claim":
        return this.claim(change.key, change.name);
      case "session":
        return this.session(change.id);
      case "session-answer":
        return this.answer(change.id, change.serial);
      default:
        return undefined;
    }
  }

  /** @throws OracleError TSO_WRONG_FORMAT */
  itemIn({ key, value }: Pick<KeyValue, "key" | "value">): OracleChange {
    const change = itemCodec.decode(value);
    if (change.type === "sequence")
      return { ...change, key: key.subarray(this.sequences.length).toString() };
    return change.type === "claim" ? { ...change, ...this.#claimIn(key) } : change;
  }

  #claimIn(key: Buffer): { readonly key: string; readonly name: string } {
    const length = this.claims.length + "00/".length;
    const from = key.indexOf(":", length) + 1;
    const end = from + Number(key.toString("latin1", length, from - 1));
    return { key: key.toString("utf8", from, end), name: key.toString("utf8", end + 1) };
  }
}

/** Encodes the value of an item that is stored under a separate key. */
export function encodeItem(change: OracleChange): Uint8Array {
  if (change.type === "sequence") return itemCodec.encode({ ...change, key: "" });
  if (change.type !== "claim") return itemCodec.encode(change);
  return itemCodec.encode({ type: "claim", key: "", name: "", claim: change.claim });
}

/** This hash is part of the key format and must never change. */
function folderOf(claim: Buffer): string {
  let hash = 0x811c9dc5; // FNV-1a
  for (const byte of claim) hash = Math.imul(hash ^ byte, 0x01000193);
  return FOLDERS[(hash ^ (hash >>> 8) ^ (hash >>> 16) ^ (hash >>> 24)) & 0xff] ?? "";
}

/** Returns the range end for all keys that start with `prefix`. */
export function endOf(prefix: Buffer): Buffer {
  const end = Buffer.from(prefix);
  end[end.length - 1] = (end.at(-1) ?? 0) + 1; // a prefix ends in "/"
  return end;
}
