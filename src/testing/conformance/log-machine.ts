/**
 * The state machine of the log conformance suite. It records every entry and reports any violation
 * of the `StateMachine` contract by the log.
 */
import { setImmediate as turn } from "node:timers/promises";
import { decodeUtf8Strict, encodeUtf8 } from "../../lib/base/encoding/bytes.ts";
import { EPOCH_ZERO, type Epoch, epoch } from "../../lib/base/epoch.ts";
import { type Slot, slot } from "../../lib/base/ids.ts";
import type { AppliedAt, Prepared, RestoreSink, SnapshotView, StateMachine } from "../../log.ts";

export interface RecordedEntry {
  readonly slot: Slot;
  readonly epoch: Epoch;
  readonly text: string;
}

/** Commands that make the machine behave as if it had a bug. */
export const THROWS = "throw";
export const RETURNS_NO_BYTES = "return no bytes";
/** The command that the machine `refuses`. */
export const REFUSED = "refused";
/** The channel that this machine reports. The suite passes it to `membersWithoutChannel()`. */
export const CHANNEL = "witness";

const ENTRIES_PER_CHUNK = 8;
/** The start of each chunk. No conversion to text preserves these bytes. */
const BINARY = Buffer.of(0xff, 0x00, 0xc3, 0x80, 0x80);

export class RecordingMachine implements StateMachine {
  readonly channels: readonly string[] = [CHANNEL];
  /** The epoch with which its node last reported itself as leader. */
  ledEpoch = EPOCH_ZERO;
  /** The number of snapshots that were installed. */
  installs = 0;
  /** Delays the first chunk of a snapshot. */
  duringSnapshot: (() => Promise<void>) | undefined;
  readonly #onFault: (fault: string) => void;
  readonly #onApplied: (text: string) => void;
  #entries: RecordedEntry[] = [];
  #isBroken = false;
  #isCaptured = false;

  constructor({
    onFault,
    onApplied,
  }: { readonly onFault: (fault: string) => void; readonly onApplied: (text: string) => void }) {
    this.#onFault = onFault;
    this.#onApplied = onApplied;
  }

  /** All entries, in the order in which they were applied. */
  get entries(): readonly RecordedEntry[] {
    return this.#entries;
  }

  /** The slot of the last applied entry, or 0. */
  get through(): number {
    return this.#entries.at(-1)?.slot ?? 0;
  }

  at(wanted: Slot): RecordedEntry | undefined {
    return this.#entries.findLast((entry) => entry.slot === wanted);
  }

  apply(command: Uint8Array, at: AppliedAt): Uint8Array {
    const text = decodeUtf8Strict(command) ?? Buffer.from(command).toString("hex");
    const last = this.#entries.at(-1);
    if (this.#isBroken) {
      this.#onFault(
        `a node must stop when apply() throws or returns no bytes, but it continued with entry ${at.slot}`,
      );
    }
    if (last !== undefined && last.slot >= at.slot) {
      this.#onFault(
        `entries must be applied in slot order, but entry ${at.slot} came after entry ${last.slot}`,
      );
    }
    if (last !== undefined && last.epoch > at.epoch) {
      this.#onFault(
        `epochs must not decrease along the log, but entry ${at.slot} of epoch ${at.epoch} came after one of epoch ${last.epoch}`,
      );
    }
    if (at.epoch < this.ledEpoch) {
      this.#onFault(
        `a node must report that it leads only after it has applied all earlier entries, but it reported epoch ${this.ledEpoch} and then applied entry ${at.slot} of epoch ${at.epoch}`,
      );
    }
    if (at.earlier.length > 0) {
      this.#onFault(
        `entry ${at.slot} has a single part, but apply() was given results of earlier parts`,
      );
    }
    if (text === THROWS || text === RETURNS_NO_BYTES) return this.#fail(text);
    this.#entries.push({ slot: at.slot, epoch: at.epoch, text });
    this.#onApplied(text);
    return encodeUtf8(resultOf(this.#entries.length, text));
  }

  refuses(command: Uint8Array): string | undefined {
    return decodeUtf8Strict(command) === REFUSED ? "the machine refuses this command" : undefined;
  }

  capture(): SnapshotView {
    if (this.#isCaptured) {
      this.#onFault("capture() was called again before the last snapshot was released");
    }
    this.#isCaptured = true;
    const frozen = [...this.#entries];
    let isAsked = false;
    return {
      chunks: () => {
        if (isAsked) this.#onFault("chunks() of a snapshot was called twice");
        isAsked = true;
        return this.#readSlowly(frozen);
      },
      release: () => {
        this.#isCaptured = false;
      },
    };
  }

  stage(): RestoreSink {
    // The chunks are not copied: the machine owns them, and #prepare detects a log that reuses
    // them.
    const chunks: Uint8Array[] = [];
    let isWriting = false;
    return {
      write: async (chunk) => {
        if (isWriting) {
          this.#onFault("write() of a chunk was called before the last one had settled");
        }
        isWriting = true;
        await Promise.resolve();
        chunks.push(chunk);
        isWriting = false;
      },
      finish: () => this.#prepare(chunks),
      discard: () => undefined,
    };
  }

  async *#readSlowly(entries: readonly RecordedEntry[]): AsyncGenerator<Uint8Array> {
    await this.duringSnapshot?.();
    for (const chunk of encodeChunks(entries)) {
      await turn();
      yield new Uint8Array(Buffer.concat([BINARY, chunk]));
    }
  }

  #prepare(chunks: readonly Uint8Array[]): Prepared {
    const entries = decodeChunks(chunks);
    if (entries === undefined) {
      this.#onFault(
        "a machine must be restored from the chunks of one snapshot in order, but it was given other chunks. Store them as bytes, and not as text",
      );
    }
    return {
      install: () => {
        if ((entries?.at(-1)?.slot ?? 0) < this.through) {
          this.#onFault("a snapshot must not take a machine back to an earlier slot, but one did");
        }
        this.#entries = entries ?? [];
        this.installs += 1;
      },
      discard: () => undefined,
    };
  }

  #fail(how: typeof THROWS | typeof RETURNS_NO_BYTES): Uint8Array {
    this.#isBroken = true;
    if (how === THROWS) throw new Error("the machine of this test has a bug");
    return JSON.parse("null"); // forbidden by the types, but possible in a host's JavaScript
  }
}

/** Returns the result of the `count`th entry, which is unique even for identical commands. */
export function resultOf(count: number, text: string): string {
  return `${count}: ${text}`;
}

function* encodeChunks(entries: readonly RecordedEntry[]): Generator<Uint8Array> {
  const chunks = Math.ceil(entries.length / ENTRIES_PER_CHUNK);
  for (let chunk = 0; chunk < chunks; chunk++) {
    const part = entries.slice(chunk * ENTRIES_PER_CHUNK, (chunk + 1) * ENTRIES_PER_CHUNK);
    yield encodeUtf8(
      JSON.stringify([
        chunk,
        chunks,
        ...part.map((entry) => [entry.slot, `${entry.epoch}`, entry.text]),
      ]),
    );
  }
}

/** @returns undefined unless these are all the chunks of one snapshot, in order */
function decodeChunks(chunks: readonly Uint8Array[]): RecordedEntry[] | undefined {
  const entries: RecordedEntry[] = [];
  for (const [index, bytes] of chunks.entries()) {
    const [chunk, count, ...part] = readChunk(bytes);
    if (chunk !== index || count !== chunks.length) return undefined;
    entries.push(
      ...part.map(([at, ofEpoch, text]) => ({
        slot: slot(at),
        epoch: epoch(BigInt(ofEpoch)),
        text,
      })),
    );
  }
  return entries;
}

type Chunk = [
  chunk: number,
  count: number,
  ...entries: [slot: number, epoch: string, text: string][],
];

function readChunk(bytes: Uint8Array): Chunk {
  try {
    const isIntact = BINARY.equals(bytes.subarray(0, BINARY.length));
    return JSON.parse((isIntact && decodeUtf8Strict(bytes.subarray(BINARY.length))) || "");
  } catch {
    return [-1, 0]; // not a chunk that this machine wrote
  }
}
