/**
 * Applies the entries of a host's log. Whether a record takes effect depends only on the entries
 * before it, so all nodes decide alike, without a clock and without help from the log.
 */

import { crc32 } from "node:zlib";
import { frameCodec, isAppliedOutcome } from "../../envelope/frame.ts";
import { encodeUtf8, isBytes, kindOf } from "../../lib/base/encoding/bytes.ts";
import { copyBytes } from "../../lib/base/encoding/copies.ts";
import { type Epoch, epochFromParts } from "../../lib/base/epoch.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { slot } from "../../lib/base/ids.ts";
import type { ProposalOutcome } from "../../log.ts";
import type { ResolvedOptions } from "./options.ts";
import {
  decodeRecord,
  isRecord,
  isSeal,
  type LogRecord,
  parseGeneration,
  type Seen,
} from "./record.ts";

export interface Entry {
  readonly position: number;
  readonly bytes: Uint8Array;
}

export interface Leader {
  readonly node: number;
  readonly writer: string;
  /** The serial and the position of its last record that took effect. */
  readonly serial: number;
  readonly position: number;
}

/** The replicated state apart from the machine's. A snapshot has both. */
export interface Progress extends Seen {
  /** The CRC-32 of the entry at `position`, unless that precedes the first start. */
  readonly crc: number | undefined;
  /** The slot of the last command. An entry can have many, so slots are not positions. */
  readonly slot: number;
  readonly leader: Leader | undefined;
  /** The upper half of every epoch. It is 0 until a recovery raises it. */
  readonly generation: number;
}

export type Applied =
  /** `outcomes` has one element for each command, if they took effect. */
  | {
      readonly status: "record";
      readonly record: LogRecord;
      readonly outcomes: readonly ProposalOutcome[];
    }
  | { readonly status: "host-entry" }
  /** The writer had read other entries than this node, or had refused others. Nothing was applied. */
  | { readonly status: "diverged" };

/** The minimum number of recent entries whose digests are kept. */
const DIGESTS_KEPT = 16_384;

export class Replica {
  /** The entries that this process has applied, those that reached the machine, and their size. */
  readonly totals = { entries: 0, withCommands: 0, bytes: 0 };
  readonly #options: ResolvedOptions;
  #progress: Progress;
  /** The digests by position, in two generations, of which the older one is dropped whole. */
  #digests = { older: new Map<number, number>(), newer: new Map<number, number>() };
  /** The position from which `#digests` has every entry. */
  #digestsFrom: number;

  constructor(options: ResolvedOptions) {
    const position = options.initialPosition ?? 0;
    this.#options = options;
    this.#progress = {
      position,
      crc: undefined,
      digest: 0,
      epoch: 0,
      slot: 0,
      leader: undefined,
      generation: 0,
    };
    this.#digestsFrom = position + 1;
  }

  get progress(): Progress {
    return this.#progress;
  }

  /** The epoch that machines and clients see. Positions can recur after a recovery, but this cannot. */
  get epoch(): Epoch {
    return epochFromParts(BigInt(this.#progress.generation), BigInt(this.#progress.epoch));
  }

  /** Continues after a snapshot, whose state the machine has just installed. */
  restore(progress: Progress): void {
    this.#progress = progress;
    this.#digests = { older: new Map(), newer: new Map([[progress.position, progress.digest]]) };
    this.#digestsFrom = progress.position;
  }

  /** Whether an entry that is delivered again can be the one that was applied. */
  recognises({ position, bytes }: Entry): boolean {
    const { position: last, crc } = this.#progress;
    if (position === last) return crc === undefined || crc === crc32(bytes);
    return position < this.#digestsFrom || this.#findDigest(position) !== undefined;
  }

  /** @throws OracleError TSO_WRONG_FORMAT, or any exception of the machine */
  apply(entry: Entry): Applied {
    const { position, bytes } = entry;
    const applied = isRecord(bytes)
      ? this.#applyRecord(decodeRecord(bytes), position)
      : this.#applyHostEntry(entry);
    if (applied.status === "diverged") return applied;
    // Nodes can adopt a log at different positions, so the digest begins with the first bid.
    const digest = this.#progress.epoch === 0 ? 0 : crc32(bytes, this.#progress.digest);
    this.#progress = { ...this.#progress, position, digest, crc: crc32(bytes) };
    this.#keepDigest(position, digest);
    this.totals.entries += 1;
    const hasCommands = applied.status === "host-entry" || applied.outcomes.length > 0;
    if (hasCommands) this.totals.withCommands += 1;
    this.totals.bytes += bytes.length;
    return applied;
  }

  #applyRecord(record: LogRecord, position: number): Applied {
    const { writer, serial, seen, body } = record;
    const generation = parseGeneration(record);
    if (generation > this.#progress.generation) return { status: "diverged" };
    // A record from before the last recovery, or a copy of its seal, can arrive at any time.
    if (generation < this.#progress.generation || isSeal(record)) {
      return { status: "record", record, outcomes: [] };
    }
    if (seen.epoch > this.#progress.epoch) return { status: "diverged" };
    if (!takesEffect(record, this.#progress)) return { status: "record", record, outcomes: [] };
    if (!this.#hasSeen(seen)) return { status: "diverged" };
    const { leader } = this.#progress;
    this.#progress =
      body.type === "bid"
        ? {
            ...this.#progress,
            epoch: position,
            leader: { node: body.node, writer, serial, position },
          }
        : { ...this.#progress, leader: leader && { ...leader, serial, position } };
    const commands = body.type === "commands" ? body.commands : [];
    return {
      status: "record",
      record,
      outcomes: commands.map((each) => this.#run(each, position)),
    };
  }

  #hasSeen({ position, digest, epoch }: Seen): boolean {
    return epoch === 0 || position < this.#digestsFrom || this.#findDigest(position) === digest;
  }

  #applyHostEntry({ position, bytes: command }: Entry): Applied {
    const { hostChannel: channel } = this.#options;
    if (channel === undefined) {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `the entry at position ${position} was not written by tsoracle. If the log has other writers, set hostChannel to the machine that applies their entries. Otherwise, check that the backend stores bytes, and not text`,
      );
    }
    this.#run(frameCodec.encode([{ channel, command }]), position);
    return { status: "host-entry" };
  }

  #run(command: Uint8Array, position: number): ProposalOutcome {
    // Counting from 0 would make slots depend on the position at which a node adopted the log.
    const next = slot(Math.max(this.#progress.slot + 1, position));
    const current = this.epoch;
    this.#progress = { ...this.#progress, slot: next };
    const { machine } = this.#options;
    const result = machine.apply(command, { slot: next, epoch: current, position, earlier: [] });
    if (!isBytes(result)) {
      throw new TypeError(`apply() returned ${kindOf(result)} instead of a Uint8Array`);
    }
    // A refused command takes no number, so a release that refuses others has other sequences.
    if (machine.channels !== undefined && !isAppliedOutcome(result)) {
      const digest = crc32(encodeUtf8(`${next}`), this.#progress.digest);
      this.#progress = { ...this.#progress, digest };
    }
    return { type: "applied", slot: next, epoch: current, result: copyBytes(result) };
  }

  #findDigest(position: number): number | undefined {
    return this.#digests.newer.get(position) ?? this.#digests.older.get(position);
  }

  #keepDigest(position: number, digest: number): void {
    const { newer } = this.#digests;
    if (newer.set(position, digest).size < DIGESTS_KEPT) return;
    const [oldest = position] = newer.keys();
    this.#digests = { older: newer, newer: new Map() };
    this.#digestsFrom = oldest;
  }
}

/**
 * The log cannot fence a writer, so every reader does. A deposed leader's record names an old
 * epoch, and a repeated append has an old serial. Applying either would take numbers that no
 * caller receives.
 *
 * A bid counts only if its writer had read the leader's latest record, unless it is forced.
 * Otherwise, a follower that merely lags would depose a working leader. Of two concurrent bids,
 * the first changes the epoch, so the second names an old one.
 */
export function takesEffect(
  { serial, seen, body }: LogRecord,
  { epoch, leader }: Pick<Progress, "epoch" | "leader">,
): boolean {
  if (body.type === "marker" || body.type === "messages" || seen.epoch !== epoch) return false;
  if (body.type === "bid") return body.isForced || (leader?.position ?? 0) <= seen.position;
  return leader !== undefined && serial > leader.serial;
}
