/** Searches the entries that a replay has not applied for evidence against a recovery's inputs. */
import type { Context } from "../../backends/host-log/context.ts";
import {
  isAlarm,
  isRecord,
  type LogRecord,
  parseGeneration,
} from "../../backends/host-log/record.ts";
import type { Progress } from "../../backends/host-log/replica.ts";
import { readRange, readRecord } from "./stopped-log.ts";

export interface Remainder {
  /** The highest generation of the state, or of any record. */
  generation: number;
  /** The position of a record whose writer was ahead of the state. */
  laterState: number | undefined;
  /** The position through which the state is known to include the entries of this log, or 0. */
  includedThrough: number;
  hasHostEntries: boolean;
}

/** @param isContinued whether the log continues the state. Otherwise, all of it is searched. */
export async function inspectRemainder(
  context: Context,
  isContinued: boolean,
  end: number,
): Promise<Remainder> {
  const state = context.replica.progress;
  const found: Remainder = {
    generation: state.generation,
    laterState: undefined,
    includedThrough: 0,
    hasHostEntries: false,
  };
  let includedSerial = 0;
  for await (const entry of readRange(context, isContinued ? state.position + 1 : 1, end)) {
    found.hasHostEntries ||= !isRecord(entry.bytes);
    const record = readRecord(entry);
    if (record === undefined) continue;
    found.generation = Math.max(found.generation, parseGeneration(record));
    if (showsLaterState(record, state, isContinued)) found.laterState = entry.position;
    // Only the first copy of a record counts, because another can arrive after the loss.
    if (record.serial > includedSerial && precedesLoss(record, entry.position, state)) {
      includedSerial = record.serial;
      found.includedThrough = entry.position;
    }
  }
  return found;
}

function showsLaterState(record: LogRecord, state: Progress, isContinued: boolean): boolean {
  if (record.body.type !== "commands" && !isAlarm(record)) return false;
  const generation = parseGeneration(record);
  if (generation !== state.generation) return generation > state.generation;
  // A state that the log continues has none of the lost entries, however high its position is.
  if (isAlarm(record) && isContinued) return true;
  return record.seen.position > state.position;
}

/**
 * Whether the state's leader had finished with a record, which is where its original could be. The
 * leader's last record proves nothing, because it may have appended that again after the loss.
 * An earlier leader's records give no bound, because they could also have been written after it.
 */
export function precedesLoss(record: LogRecord, position: number, { leader }: Progress): boolean {
  if (record.writer !== leader?.writer || record.serial >= leader.serial) return false;
  return record.seen.position < position && position < leader.position;
}
