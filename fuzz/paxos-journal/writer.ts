/**
 * Interprets an input as a program for a node that writes its log. Steps follow the protocol's
 * rules, and faults imitate a writer with a bug. Checksums are computed afterwards, so they match.
 */
import { type NodeId, slot } from "../../src/lib/base/ids.ts";
import { unreachable } from "../../src/lib/base/invariant.ts";
import type { FrameContent } from "../../src/lib/disk/frame.ts";
import { configurationCodec } from "../../src/paxos/core/model/configuration.ts";
import { createEntry, type Entry, type NewEntry } from "../../src/paxos/core/model/entry.ts";
import type { Image } from "../../src/paxos/core/model/image.ts";
import type { LogPoint } from "../../src/paxos/core/model/snapshot.ts";
import { membersOf } from "../../src/paxos/forming/charter.ts";
import { genesisOf } from "../../src/paxos/forming/genesis.ts";
import { stateCodec } from "../../src/paxos/storage/journal-reader.ts";
import { encodeOp } from "../../src/paxos/storage/log-ops.ts";

const STEPS = [
  "write",
  "append",
  "configure",
  "elect",
  "decide",
  "compact",
  "truncate",
  "install",
] as const;
const FAULTS = [
  "bad-entry",
  "bad-slot",
  "bad-op",
  "bad-state",
  "lose-op",
  "lose-segments",
] as const;
/** Steps are listed twice, so that more programs have no fault. */
const OPERATIONS = [...STEPS, ...STEPS, ...FAULTS];
const SLOT_FIELDS = ["last", "decidedThrough", "compactedThrough"] as const;
const INSTRUCTION_BYTES = 3;
const INSTRUCTIONS_MAX = 64;

/** An operation and its two arguments, each of which is one byte. */
export type Instruction = readonly [operation: (typeof OPERATIONS)[number], a?: number, b?: number];

export const NODE = 1 as NodeId;
const charter = {
  clusterId: "c1".repeat(16),
  founders: [{ id: NODE, address: "a.invalid:1", storageId: "d1".repeat(16) }],
};
const genesis = genesisOf(membersOf(charter));

export interface PlannedFrame extends FrameContent {
  /** Whether the frame begins a segment. */
  readonly roll: boolean;
  /** The index of the oldest frame whose segment must be kept. */
  readonly oldestNeeded: number;
}

export interface Written {
  readonly frames: readonly PlannedFrame[];
  readonly hasFault: boolean;
  readonly image: Image;
  /** The entries that are not compacted. */
  readonly entries: readonly Entry[];
}

export function encodeProgram(instructions: readonly Instruction[]): Uint8Array {
  return Uint8Array.from(
    instructions.flatMap(([operation, a = 0, b = 0]) => [OPERATIONS.indexOf(operation), a, b]),
  );
}

export function runProgram(bytes: Uint8Array): Written {
  const writer = new Writer();
  const end = Math.min(bytes.length, INSTRUCTIONS_MAX * INSTRUCTION_BYTES);
  writer.execute(["write"]);
  for (let at = 0; at < end; at += INSTRUCTION_BYTES) {
    const [code = 0, a = 0, b = 0] = bytes.subarray(at, at + INSTRUCTION_BYTES);
    writer.execute([OPERATIONS[code % OPERATIONS.length] ?? "write", a, b]);
  }
  writer.execute(["write"]);
  return writer;
}

/** Returns the last compacted entry. */
export function beginOf(image: Image): LogPoint {
  return {
    slot: image.compactedThrough,
    origin: image.compactedOrigin,
    chain: image.compactedChain,
  };
}

class Writer implements Written {
  readonly frames: PlannedFrame[] = [];
  hasFault = false;
  image = genesis.image;
  entries = [...genesis.entries];
  /** The index of the frame that holds each entry. */
  readonly #frameOf = new Map(this.entries.map((entry) => [entry, 0]));
  /** The operations of the next frame. */
  #ops = [encodeOp({ type: "append", entries: this.entries })];
  /** The change to the encoded state of the next frame. */
  #stateFault: { readonly fromEnd: number; readonly mask: number } | undefined;

  execute([operation, a = 0, b = 0]: Instruction): void {
    this.hasFault ||= FAULTS.some((fault) => fault === operation);
    switch (operation) {
      case "write":
        this.#write(a % 2 === 1);
        break;
      case "append":
        this.#decideConfiguration();
        this.#append(1 + (a % 4), { payload: new Uint8Array(b).fill(a) });
        break;
      case "configure":
        this.#configure();
        break;
      case "elect":
        this.#elect();
        break;
      case "decide":
        this.#decide(this.image.decidedThrough + 1 + (a % 8));
        break;
      case "compact":
        this.#compact(this.image.compactedThrough + 1 + (a % 8));
        break;
      case "truncate":
        this.#truncate(this.image.last - (a % 8));
        break;
      case "install":
        this.#install(this.image.decidedThrough + 1 + (a % 8), b % 2 === 1);
        break;
      case "bad-entry":
        this.#appendBadEntry(a, b);
        break;
      case "bad-slot":
        this.image = { ...this.image, [SLOT_FIELDS[a % SLOT_FIELDS.length] ?? "last"]: b % 16 };
        break;
      case "bad-op":
        flipBits(this.#ops.at(-1) ?? new Uint8Array(), a, b);
        break;
      case "bad-state":
        this.#stateFault = { fromEnd: a, mask: b };
        break;
      case "lose-op":
        this.#ops.pop();
        break;
      case "lose-segments":
        this.#frameOf.clear();
        break;
      default:
        unreachable(operation);
    }
  }

  #write(roll: boolean): void {
    const founding = { type: "formed", charter } as const;
    const meta = stateCodec.encode({ node: NODE, boot: 1, founding, image: this.image });
    if (this.#stateFault !== undefined) {
      flipBits(meta, meta.length - 1 - this.#stateFault.fromEnd, this.#stateFault.mask);
    }
    const [oldest] = this.entries;
    const oldestNeeded = (oldest && this.#frameOf.get(oldest)) ?? this.frames.length;
    this.frames.push({ meta, ops: this.#ops, roll, oldestNeeded });
    this.#ops = [];
    this.#stateFault = undefined;
  }

  #append(count: number, fields: Partial<NewEntry>): void {
    for (let index = 0; index < count; index++) {
      const entry = createEntry({
        slot: slot(this.image.last + 1),
        origin: this.image.accepted,
        kind: "app",
        payload: new Uint8Array(),
        previousChain: this.image.lastChain,
        ...fields,
      });
      this.entries.push(entry);
      this.#frameOf.set(entry, this.frames.length);
      this.#setEnd(entry);
    }
    this.#ops.push(encodeOp({ type: "append", entries: this.entries.slice(-count) }));
  }

  #appendBadEntry(choice: number, value: number): void {
    const changes: readonly Partial<NewEntry>[] = [
      { slot: slot(value % 16) },
      { origin: { ...this.image.accepted, round: value % 4 } },
      { previousChain: value },
    ];
    this.#append(1, changes[choice % changes.length] ?? {});
  }

  #configure(): void {
    this.#decideConfiguration();
    const { configuration, last } = this.image;
    const next = { ...configuration, version: configuration.version + 1, slot: slot(last + 1) };
    this.#append(1, { kind: "config", payload: configurationCodec.encode(next) });
  }

  /** W6. No entry may follow a configuration that is not decided. */
  #decideConfiguration(): void {
    if (this.entries.at(-1)?.kind === "config") this.#decide(this.image.last);
  }

  #elect(): void {
    const ballot = { ...this.image.promised, round: this.image.promised.round + 1 };
    this.image = { ...this.image, promised: ballot, accepted: ballot };
  }

  #decide(through: number): void {
    const decidedThrough = slot(Math.min(through, this.image.last));
    const newest = this.entries.findLast(
      (entry) => entry.kind === "config" && entry.slot <= decidedThrough,
    );
    const configuration =
      newest === undefined ? this.image.configuration : configurationCodec.decode(newest.payload);
    this.image = { ...this.image, decidedThrough, configuration };
  }

  #compact(through: number): void {
    const entry = this.#entryAt(Math.min(through, this.image.decidedThrough));
    if (entry !== undefined) this.#setBegin(entry);
  }

  #truncate(wanted: number): void {
    const { decidedThrough, last, cut } = this.image;
    const from = slot(Math.max(wanted, decidedThrough + 1));
    if (from > last) return;
    this.#ops.push(encodeOp({ type: "truncate", from, last }));
    this.entries = this.entries.filter((entry) => entry.slot < from);
    this.image = { ...this.image, cut: cut + 1 };
    this.#setEnd(this.entries.at(-1) ?? beginOf(this.image));
  }

  #install(at: number, prefersTail: boolean): void {
    const kept = prefersTail ? this.#entryAt(at) : undefined;
    const point = kept ?? { slot: slot(at), origin: this.image.accepted, chain: at };
    this.#ops.push(encodeOp({ type: "install", point, keepTail: kept !== undefined }));
    if (kept === undefined) {
      this.entries = [];
      this.#setEnd(point);
    }
    this.#decide(at);
    this.#setBegin(point);
  }

  #entryAt(at: number): Entry | undefined {
    return this.entries.find((entry) => entry.slot === at);
  }

  #setBegin({ slot: at, origin, chain }: LogPoint): void {
    this.entries = this.entries.filter((entry) => entry.slot > at);
    this.image = {
      ...this.image,
      compactedThrough: at,
      compactedOrigin: origin,
      compactedChain: chain,
    };
  }

  #setEnd({ slot: last, origin, chain }: LogPoint): void {
    this.image = { ...this.image, last, lastOrigin: origin, lastChain: chain };
  }
}

/** Does nothing if `at` is outside the bytes. */
export function flipBits(bytes: Uint8Array, at: number, mask: number): void {
  const byte = bytes[at];
  if (byte !== undefined) bytes[at] = byte ^ mask;
}
