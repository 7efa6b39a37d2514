/**
 * Decides which records after the end of a replay took effect. Their digests no longer match, so the
 * evidence is limited to epochs, writers and serials.
 */

import type { Context } from "../../backends/host-log/context.ts";
import {
  isSeal,
  type LogRecord,
  parseGeneration,
  STOP_EPOCH,
} from "../../backends/host-log/record.ts";
import { type Leader, type Progress, takesEffect } from "../../backends/host-log/replica.ts";
import { isEffectsFrame } from "../../envelope/frame.ts";
import { readRange, readRecord } from "./stopped-log.ts";

export type Verdict =
  /** The record took effect, unless a later one casts doubt on its position. */
  | { readonly status: "effective" }
  | { readonly status: "ignored" }
  /** No record from position `from` on can be trusted. That can precede this record. */
  | { readonly status: "unproven"; readonly from: number };

export interface CheckedRecord {
  readonly position: number;
  readonly record: LogRecord;
  readonly verdict: Verdict;
}

/**
 * Yields the intact records that follow the replica's state, through position `through`.
 * @param isContinued whether the log has the entry at the state's position
 */
export async function* readIntactRecords(
  context: Context,
  isContinued: boolean,
  through: number,
): AsyncGenerator<CheckedRecord> {
  const state = context.replica.progress;
  const history = new History(state, isContinued);
  for await (const entry of readRange(context, state.leader?.position ?? state.position, through)) {
    const { position } = entry;
    const record = readRecord(entry);
    if (record === undefined) continue;
    if (position <= state.position) history.onIncludedRecord(record, position);
    else yield { position, record, verdict: history.findVerdict(record, position) };
  }
}

export function listCommands({ body }: LogRecord): readonly Uint8Array[] {
  return body.type === "commands" ? body.commands : [];
}

/** Follows the leaders of the log, as a replica would. */
class History {
  readonly #state: Progress;
  /** The positions of the bids that have taken effect since the state. */
  readonly #bids = new Set<number>();
  #epoch: number;
  #leader: Leader | undefined;
  /**
   * Whether the log is known to have the state's history. Without its own entry, the snapshot could
   * be that of a witness, whose last entries the log has lost and replaced.
   */
  #isSame: boolean;
  /** Whether an alarm or a seal has stopped the nodes of the state's generation. */
  #hasEnded = false;

  constructor(state: Progress, isContinued: boolean) {
    this.#state = state;
    this.#epoch = state.epoch;
    this.#leader = state.leader;
    // A state that precedes the first leader has no commands, so every history continues it.
    this.#isSame = isContinued || state.epoch === 0;
  }

  /** The last record of the state's leader proves the history, if it is still in its place. */
  onIncludedRecord({ writer, serial }: LogRecord, position: number): void {
    const { leader } = this.#state;
    this.#isSame ||=
      position === leader?.position && writer === leader.writer && serial === leader.serial;
  }

  findVerdict(record: LogRecord, position: number): Verdict {
    const { writer, serial, seen, body } = record;
    const { generation } = this.#state;
    if (precedesGeneration(record, generation)) return { status: "ignored" };
    this.#hasEnded ||= seen.epoch === STOP_EPOCH;
    if (this.#namesUnknownEpoch(record)) {
      return { status: "unproven", from: Math.min(seen.epoch, position) };
    }
    if (parseGeneration(record) > generation || this.#disputesBid(record)) {
      return { status: "unproven", from: position };
    }
    if (this.#hasEnded || !takesEffect(record, { epoch: this.#epoch, leader: this.#leader })) {
      return { status: "ignored" };
    }
    this.#isSame ||= this.#isNextOfLeader(record);
    const isProven =
      this.#isSame && !this.#isMisplaced(record, position) && !this.#followsMissingRecord(record);
    if (body.type === "bid") {
      this.#epoch = position;
      this.#bids.add(position);
    }
    this.#leader = { node: 0, writer, serial, position };
    return isProven ? { status: "effective" } : { status: "unproven", from: position };
  }

  /** A bid is missing, so the records after its position may be those of a deposed leader. */
  #namesUnknownEpoch({ seen }: LogRecord): boolean {
    return seen.epoch > this.#state.epoch && !this.#bids.has(seen.epoch);
  }

  /** The writer has read the last bid and kept an older epoch, so a missing record defeated it. */
  #disputesBid({ seen }: LogRecord): boolean {
    return seen.epoch < this.#epoch && this.#epoch <= seen.position;
  }

  /** A record of a lost tail can arrive again, after the log has reused its positions and epoch. */
  #isMisplaced({ writer, seen, body }: LogRecord, position: number): boolean {
    if (seen.position >= position) return true;
    return body.type === "commands" && writer !== this.#leader?.writer;
  }

  /**
   * A missing record may have taken the numbers on which a later round ran, and so voided it. Only a
   * node whose bid has arrived late skips serials, and it then takes over before it runs a round.
   */
  #followsMissingRecord(record: LogRecord): boolean {
    if (record.body.type === "bid" || this.#isNextOfLeader(record)) return false;
    const followsBid = this.#leader?.position === this.#epoch;
    return !followsBid || listCommands(record).some(isEffectsFrame);
  }

  #isNextOfLeader({ writer, serial }: LogRecord): boolean {
    return writer === this.#leader?.writer && serial === this.#leader.serial + 1;
  }
}

/** A record from before the last recovery, or a copy of its seal, can arrive at any time. */
function precedesGeneration(record: LogRecord, generation: number): boolean {
  const own = parseGeneration(record);
  return own < generation || (own === generation && isSeal(record));
}
