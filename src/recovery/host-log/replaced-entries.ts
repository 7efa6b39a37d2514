/**
 * The entry at a snapshot's position normally proves that the log has the snapshot's history. But a
 * node repeats an append that has timed out, so after a loss its record can return to the same
 * position, behind new entries of other writers that the snapshot lacks.
 */
import { crc32 } from "node:zlib";
import type { Context } from "../../backends/host-log/context.ts";
import {
  isRecord,
  isSeal,
  type LogRecord,
  parseGeneration,
  type Seen,
  STOP_EPOCH,
} from "../../backends/host-log/record.ts";
import type { Progress } from "../../backends/host-log/replica.ts";
import { precedesLoss } from "./remainder.ts";
import { readRange, readRecord } from "./stopped-log.ts";

/** The number of positions that are searched, because a log may keep its whole history. */
const SEARCHED_MAX = 16_384;

/**
 * @param state the snapshot's state, whose own entry the log must have
 * @returns the position of the last entry of another writer before it, if nothing proves that the
 * state includes that entry
 */
export async function findUnprovenEntry(
  context: Context,
  state: Progress,
): Promise<number | undefined> {
  const from = Math.max(1, state.position - SEARCHED_MAX);
  let unproven: number | undefined;
  /** The latest digest that a record states, and the latest one that precedes `unproven`. */
  let latest: Seen | undefined;
  let earlier: Seen | undefined;
  for await (const entry of readRange(context, from, state.position)) {
    const record = readRecord(entry);
    if (!isRecord(entry.bytes)) {
      // The entries of other writers are distinct, so the snapshot's own entry cannot be a repeat.
      unproven = entry.position === state.position ? undefined : entry.position;
      earlier = latest;
    }
    if (record === undefined || parseGeneration(record) !== state.generation) continue;
    if (isSeal(record) || precedesLoss(record, entry.position, state)) unproven = undefined;
    if (!hasDigest(record)) continue;
    latest = record.seen;
    if (latest.position < (unproven ?? 0)) earlier = latest;
  }
  if (unproven === undefined || earlier === undefined) return unproven;
  return (await leadsToDigest(context, earlier, state)) ? undefined : unproven;
}

function hasDigest({ seen }: LogRecord): boolean {
  return seen.epoch !== 0 && seen.epoch !== STOP_EPOCH;
}

/** A digest also covers refusals, which the log does not show, so a mismatch proves nothing. */
async function leadsToDigest(context: Context, start: Seen, state: Progress): Promise<boolean> {
  let { digest } = start;
  for await (const { bytes } of readRange(context, start.position + 1, state.position)) {
    digest = crc32(bytes, digest);
  }
  return digest === state.digest;
}
