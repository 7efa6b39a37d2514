/** Reads a host's log on which no node runs. A failure of the backend ends the recovery. */

import type { Context } from "../../backends/host-log/context.ts";
import { checkPosition } from "../../backends/host-log/faults.ts";
import { readPages } from "../../backends/host-log/pages.ts";
import {
  decodeRecord,
  encodeMarker,
  isIntact,
  isLeading,
  isRecord,
  type LogRecord,
} from "../../backends/host-log/record.ts";
import type { Entry } from "../../backends/host-log/replica.ts";
import { OracleError } from "../../lib/base/errors.ts";

const POLL_MS = 50;

/**
 * Watches the log for an election timeout, in which a leader would append several heartbeats.
 * @returns the position of the log's end
 * @throws OracleError TSO_LOCKED if a node is running
 */
export async function findQuietEnd(context: Context): Promise<number> {
  const bookmark = encodeMarker("bookmark", context.world.writer);
  const from = await append(context, bookmark);
  await pause(context, context.options.electionTimeoutMs);
  const end = await append(context, bookmark);
  for await (const entry of readRange(context, from, end)) {
    const record = readRecord(entry);
    if (record === undefined || !isLeading(record)) continue;
    throw new OracleError(
      "TSO_LOCKED",
      `a node is still running on this log, and has just appended position ${entry.position}. Check that this is the right log, and stop every node. Nothing was changed`,
    );
  }
  return end;
}

export async function append(context: Context, bytes: Uint8Array): Promise<number> {
  const { backend, deadlineMs } = context.options;
  const position = await context.within(deadlineMs, "append", () => backend.append(bytes));
  checkPosition("append", position);
  return position;
}

/**
 * Yields each entry from `from` through `through` once. The log must have an entry at `through`.
 * @throws OracleError TSO_DEADLINE if no further entry arrives for `deadlineMs`
 */
export async function* readRange(
  context: Context,
  from: number,
  through: number,
): AsyncGenerator<Entry> {
  const { deadlineMs } = context.options;
  const late = new AbortController();
  const watch = () => context.world.timers.afterKeepingAlive(deadlineMs, () => late.abort());
  let stopTimer = watch();
  let next = from;
  try {
    while (next <= through) {
      const before = next;
      for await (const page of readPages(context, next, late.signal)) {
        const fresh = page.filter(({ position }) => position >= next);
        const last = fresh.at(-1);
        if (last === undefined) continue;
        stopTimer();
        yield* fresh.filter(({ position }) => position <= through);
        next = last.position + 1;
        if (next > through) return;
        stopTimer = watch();
      }
      if (next === before) await pause(context, POLL_MS);
    }
  } catch (error) {
    if (!late.signal.aborted) throw error;
    throw new OracleError(
      "TSO_DEADLINE",
      `the backend's read() returned nothing from position ${next} within ${deadlineMs} ms`,
    );
  } finally {
    stopTimer();
  }
}

/** Returns undefined for a damaged record, and for the entry of another writer. */
export function readRecord({ bytes }: Entry): LogRecord | undefined {
  return isRecord(bytes) && isIntact(bytes) ? decodeRecord(bytes) : undefined;
}

function pause({ world }: Context, ms: number): Promise<void> {
  return new Promise((resolve) => world.timers.afterKeepingAlive(ms, resolve));
}
