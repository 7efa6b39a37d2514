/** Replays a stopped log onto a snapshot, as far as the digests of its records confirm it. */
import type { Context } from "../../backends/host-log/context.ts";
import { isRecord, parseGeneration } from "../../backends/host-log/record.ts";
import { readRange, readRecord } from "./stopped-log.ts";

interface Replayed {
  readonly isContinued: boolean;
  /** The position through which a matching digest, or the snapshot, covers the entries. */
  readonly confirmedThrough: number;
}

/**
 * Applies the entries after the installed snapshot, until one is missing, damaged or diverges.
 * @param reinstall returns the replica and its machine to the snapshot
 * @returns whether the log continues the resulting state, so that no later entry is part of it
 */
export async function replay(
  context: Context,
  end: number,
  reinstall: () => Promise<void>,
): Promise<boolean> {
  const { isContinued, confirmedThrough } = await replayThrough(context, end);
  const missing = await findMissingBid(context, confirmedThrough, end);
  if (missing !== undefined) {
    await reinstall();
    await replayThrough(context, missing - 1);
  }
  return isContinued;
}

async function replayThrough(context: Context, through: number): Promise<Replayed> {
  const { replica, options } = context;
  let isContinued = false;
  let confirmedThrough = replica.progress.position;
  for await (const entry of readRange(context, replica.progress.position, through)) {
    const { position } = replica.progress;
    if (!isContinued) {
      isContinued = entry.position === position && replica.recognises(entry);
      if (!isContinued) break;
      continue;
    }
    const isAfterGap = options.backend.isConsecutive === true && entry.position > position + 1;
    const isDamaged = isRecord(entry.bytes) && readRecord(entry) === undefined;
    if (isAfterGap || isDamaged) break;
    const applied = replica.apply(entry);
    if (applied.status === "diverged") break;
    // The replica compares the digest only of a record that takes effect.
    if (applied.status === "record" && replica.progress.leader?.position === entry.position) {
      confirmedThrough = Math.max(confirmedThrough, applied.record.seen.position);
    }
  }
  return { isContinued, confirmedThrough };
}

/**
 * If positions can have gaps, a replay passes a deleted bid, and applies the record that the deposed
 * leader had in flight. No digest covers that bid, but later records name its position as their epoch.
 * @returns the position of such a bid
 */
async function findMissingBid(
  context: Context,
  confirmedThrough: number,
  end: number,
): Promise<number | undefined> {
  const { leader, generation } = context.replica.progress;
  const lastEffective = leader?.position ?? 0;
  if (lastEffective <= confirmedThrough) return undefined;
  const present = new Set<number>();
  let missing = lastEffective;
  for await (const entry of readRange(context, confirmedThrough + 1, end)) {
    const record = readRecord(entry);
    if (record === undefined) continue;
    if (entry.position < lastEffective) present.add(entry.position);
    const { epoch } = record.seen;
    const isMissing = epoch > confirmedThrough && !present.has(epoch);
    if (isMissing && parseGeneration(record) === generation) missing = Math.min(missing, epoch);
  }
  return missing < lastEffective ? missing : undefined;
}
