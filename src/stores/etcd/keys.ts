/** Where the oracle's state is in etcd, and how it is encoded. `docs/operations/etcd.md` has the table. */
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

/** Which process leads. Bound to a lease of etcd, which deletes it when the process is gone. */
export interface Leader {
  readonly reign: bigint;
  /** Drawn by the process at its start. */
  readonly instance: string;
  /** Where clients reach it, HOST:PORT. Empty: an import keeps servers from leading. */
  readonly endpoint: string;
}

/** Written by a campaign, and by nothing else: an old leader cannot hold a new one up. */
export interface Fence {
  readonly reign: bigint;
  readonly instance: string;
}

/** Names the last commit, and so joins all commits into one chain. Every commit writes it. */
export interface Head {
  readonly reign: bigint;
  /** Number of the last commit of this reign. Each attempt has one of its own. */
  readonly commit: number;
  /** The last commits of earlier reigns, newest first, for commits whose answer was lost. */
  readonly ended: readonly { readonly reign: bigint; readonly commit: number }[];
  /** Clock, high water, fence and limits; of claims and sessions, what is one value for all. */
  readonly changes: readonly OracleChange[];
}

/**
 * Begins the `instance` of a leader's key that keeps servers from leading since etcd was set back.
 */
export const SET_BACK = "set-back";

/** How many earlier reigns `Head.ended` has. */
export const ENDED_MAX = 8;

/** Digits of the highest serial: answers of a session are sorted by it. */
const SERIAL_DIGITS = String(Number.MAX_SAFE_INTEGER).length;

/**
 * There can be a million claims, and etcd looks at every key of a range for each page of it. So
 * claims and sessions are spread over folders, which are read one by one.
 */
const FOLDERS: readonly string[] = Array.from({ length: 256 }, (_, folder) =>
  folder.toString(16).padStart(2, "0"),
);

const instance = text;
const commitNumber = whole();

export const leaderCodec = createCodec<Leader>(
  "the leader's key in etcd",
  1,
  record({ reign: u64, instance, endpoint: text }),
);
export const fenceCodec = createCodec<Fence>(
  "the fence in etcd",
  1,
  record({ reign: u64, instance }),
);

/** As the releases without claims know them. */
const firstChange = changeShape as Shape<OracleChange>;

const headShape = (change: Shape<OracleChange>): Shape<Head> =>
  record({
    reign: u64,
    commit: commitNumber,
    ended: list(record({ reign: u64, commit: commitNumber }), ENDED_MAX),
    changes: list(change),
  });

/**
 * Once there are settings for claims, a release without claims cannot read the head, and so never
 * serves without them: it does not look at their keys.
 */
export const headCodec = createFormatsCodec<Head>(
  "the head in etcd",
  new Map([
    [1, headShape(firstChange)],
    [3, headShape(changeShapeOfFormat3)],
  ]),
  ({ changes }) => formatOfChanges(changes),
);

/** What has a key of its own. Names can be long, so they are in the key only. */
const itemCodec = createFormatsCodec<OracleChange>(
  "a value in etcd",
  new Map([
    [1, firstChange],
    [3, changeShapeOfFormat3],
  ]),
  (change) => formatOfChanges([change]),
);

export class Keys {
  /** Everything that belongs to the oracle. */
  readonly all: Buffer;
  readonly leader: Buffer;
  readonly fence: Buffer;
  readonly head: Buffer;
  /** Never written. */
  readonly nothing: Buffer;
  /** Everything below these four is state. */
  readonly sequences: Buffer;
  readonly leases: Buffer;
  readonly claims: Buffer;
  readonly sessions: Buffer;
  /** Where the folders of a long range begin, in the order of the keys. */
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

  /** The length keeps apart the claim "b/c" of "a", and "c" of "a/b". */
  claim(sequence: string, name: string): Buffer {
    const claim = Buffer.from(`${Buffer.byteLength(sequence)}:${sequence}/${name}`);
    return Buffer.concat([this.claims, Buffer.from(`${folderOf(claim)}/`), claim]);
  }

  session(id: number): Buffer {
    return this.#inSession(id, "");
  }

  /** Below the key of its session, in the order of the serials. */
  answer(id: number, serial: number): Buffer {
    return this.#inSession(id, `/${String(serial).padStart(SERIAL_DIGITS, "0")}`);
  }

  /** The end of the keys of a session and its answers: "0" follows "/". */
  endOfSession(id: number): Buffer {
    return this.#inSession(id, "0");
  }

  #inSession(id: number, rest: string): Buffer {
    const folder = FOLDERS[id % FOLDERS.length] ?? "";
    return Buffer.concat([this.sessions, Buffer.from(`${folder}/${id}${rest}`)]);
  }

  /** Absent for what has no key of its own. */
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

/** The value for what has a key of its own. */
export function encodeItem(change: OracleChange): Uint8Array {
  if (change.type === "sequence") return itemCodec.encode({ ...change, key: "" });
  if (change.type !== "claim") return itemCodec.encode(change);
  return itemCodec.encode({ type: "claim", key: "", name: "", claim: change.claim });
}

/** A part of the keys for good, like everything else in them. */
function folderOf(claim: Buffer): string {
  let hash = 0x811c9dc5; // FNV-1a
  for (const byte of claim) hash = Math.imul(hash ^ byte, 0x01000193);
  return FOLDERS[(hash ^ (hash >>> 8) ^ (hash >>> 16) ^ (hash >>> 24)) & 0xff] ?? "";
}

/** The end of the range of all keys that begin with `prefix`. */
export function endOf(prefix: Buffer): Buffer {
  const end = Buffer.from(prefix);
  end[end.length - 1] = (end.at(-1) ?? 0) + 1; // a prefix ends in "/"
  return end;
}
