/** Reads a node's log and state from RocksDB, and checks them. */
import { join } from "node:path";
import { type Codec, createCodec, record } from "../../../lib/base/encoding/shape.ts";
import { messageOf, OracleError } from "../../../lib/base/errors.ts";
import { type Slot, slot } from "../../../lib/base/ids.ts";
import { BALLOT_ZERO, compareBallots, sameBallot } from "../../core/model/ballot.ts";
import { randomId } from "../../core/model/configuration.ts";
import type { OriginRun, Recovered } from "../../core/model/effects.ts";
import { continues, decodeEntry, type Entry } from "../../core/model/entry.ts";
import type { Image } from "../../core/model/image.ts";
import type { LogPoint } from "../../core/model/snapshot.ts";
import { DATABASE } from "../directory.ts";
import { findContradiction } from "../image-check.ts";
import { type NodeState, nodeStateShape } from "../node-state.ts";
import { type RocksRequest, RocksThread } from "./thread.ts";

/** The value under `STATE_KEY`. */
export interface DiskState {
  readonly storageId: string;
  readonly state: NodeState;
}

export const diskStateCodec: Codec<DiskState> = createCodec(
  "the state of a node in RocksDB",
  1,
  record<DiskState>({ storageId: randomId, state: nodeStateShape }),
);

export const STATE_KEY = Uint8Array.of(0x4d);
/** The first byte of an entry's key. */
const ENTRY = 0x45;
/** The exclusive upper bound of all entry keys. */
export const ENTRIES_END = Uint8Array.of(ENTRY + 1);
/** The maximum size of one read when the storage is opened, in bytes. */
const READ_BYTES = 4 * 1024 * 1024;

export async function openThread(directory: string, binding: string): Promise<RocksThread> {
  return RocksThread.open(join(directory, DATABASE), binding).catch((error: unknown) => {
    throw new OracleError("TSO_STORAGE", `RocksDB cannot open ${directory}: ${messageOf(error)}`, {
      cause: error,
    });
  });
}

/** Sends requests to RocksDB, and converts failures to `OracleError`s with the code TSO_STORAGE. */
export class Rocks {
  readonly #thread: RocksThread;
  readonly #directory: string;

  constructor(thread: RocksThread, directory: string) {
    this.#thread = thread;
    this.#directory = directory;
  }

  async call(request: RocksRequest): Promise<readonly Uint8Array[]> {
    try {
      return await this.#thread.call(request);
    } catch (error) {
      throw new OracleError(
        "TSO_STORAGE",
        `RocksDB in ${this.#directory} failed: ${messageOf(error)}`,
        { cause: error },
      );
    }
  }

  /**
   * Returns the entries after slot `after`, up to and including slot `through`, limited to
   * `maxBytes`. The caller must check that none is missing.
   */
  async entries(after: number, through: number, maxBytes: number): Promise<Entry[]> {
    const found = await this.call({
      type: "read",
      from: keyOf(after + 1),
      before: keyOf(through + 1),
      maxBytes,
    });
    const entries: Entry[] = [];
    for (let index = 1; index < found.length; index += 2) {
      const bytes = found[index];
      if (bytes !== undefined) entries.push(this.#decode(bytes));
    }
    return entries;
  }

  close(): Promise<void> {
    return this.#thread.close();
  }

  #decode(bytes: Uint8Array): Entry {
    try {
      return decodeEntry(bytes);
    } catch (error) {
      throw new OracleError("TSO_STORAGE", `${this.#directory}: ${messageOf(error)}`, {
        cause: error,
      });
    }
  }
}

export async function readState(rocks: Rocks): Promise<DiskState | undefined> {
  const [, bytes] = await rocks.call({
    type: "read",
    from: STATE_KEY,
    before: Uint8Array.of(STATE_KEY[0] ?? 0, 0),
    maxBytes: READ_BYTES,
  });
  return bytes === undefined ? undefined : diskStateCodec.decode(bytes);
}

/** Reads and checks every entry of the log. @throws OracleError TSO_STORAGE */
export async function readLog(
  rocks: Rocks,
  image: Image,
): Promise<Pick<Recovered, "runs" | "tail">> {
  const contradiction = findContradiction(image);
  if (contradiction !== undefined) throw inconsistent(contradiction);
  const runs: OriginRun[] = [];
  let tail: Entry[] = [];
  let end: LogPoint = {
    slot: image.compactedThrough,
    origin: image.compactedOrigin,
    chain: image.compactedChain,
  };
  while (end.slot < image.last) {
    const entries = await rocks.entries(end.slot, image.last, READ_BYTES);
    if (entries.length === 0) {
      throw inconsistent(`entry ${end.slot + 1} of ${image.last} is missing`);
    }
    for (const entry of entries) {
      if (entry.slot !== end.slot + 1) {
        throw inconsistent(`entry ${end.slot + 1} of ${image.last} is missing`);
      }
      if (!continues(end.chain, entry)) {
        throw inconsistent(
          `entry ${entry.slot} does not continue the checksum chain of the previous entry`,
        );
      }
      if (compareBallots(entry.origin, end.slot === 0 ? BALLOT_ZERO : end.origin) < 0) {
        throw inconsistent(`entry ${entry.slot} has an older origin than the previous entry`);
      }
      if (!sameBallot(runs.at(-1)?.origin, entry.origin)) {
        runs.push({ from: entry.slot, origin: entry.origin });
      }
      end = entry;
    }
    tail = [...tail, ...entries].filter((entry) => entry.slot >= image.decidedThrough);
  }
  if (!sameBallot(end.origin, image.lastOrigin) || end.chain !== image.lastChain) {
    throw inconsistent(`the last entry, ${end.slot}, does not match the node's stored state`);
  }
  return { runs, tail };
}

/** Returns the entries after slot `after`, up to the first gap. @throws OracleError TSO_STORAGE */
export function takeContiguous(
  entries: readonly Entry[],
  after: Slot,
  directory: string,
): readonly Entry[] {
  const found: Entry[] = [];
  for (const entry of entries) {
    const previous = found.at(-1);
    if (entry.slot !== slot(after + 1 + found.length)) break; // compacted in the meantime
    if (previous !== undefined && !continues(previous.chain, entry)) {
      throw new OracleError(
        "TSO_STORAGE",
        `${directory}: entry ${entry.slot} does not continue the checksum chain of the previous entry`,
      );
    }
    found.push(entry);
  }
  return found;
}

/** The slot is encoded big-endian, so that keys sort in slot order. */
export function keyOf(at: number): Uint8Array {
  const key = new Uint8Array(9);
  key[0] = ENTRY;
  new DataView(key.buffer).setBigUint64(1, BigInt(at));
  return key;
}

function inconsistent(what: string): OracleError {
  return new OracleError(
    "TSO_STORAGE",
    `${what}. Keep this node stopped: the remaining data may lack votes that its peers have counted (docs/operations/recovery.md)`,
  );
}
