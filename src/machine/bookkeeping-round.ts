/** Rounds that write the library's own tables without a caller. */
import { CURSOR_COMMAND } from "./built-ins/cursors.ts";
import { encodeValue } from "./encoding/values.ts";
import { type CallEffects, EMPTY_ROUND, type Round } from "./round.ts";
import { toStoredRow } from "./tables/rows.ts";
import { WriteSet } from "./tables/writes.ts";

export interface BookkeepingWrite {
  readonly table: string;
  readonly key: string;
  /** The encoded row, or undefined to delete it. */
  readonly row: Uint8Array | undefined;
}

/**
 * Returns a round with the effects of a bookkeeping command. They bypass the feed, and every
 * release from 0.3.0 applies them.
 * @param clusterId names the round's session, which therefore cannot be that of a disk
 * @param revision the machine's revision before the round, which makes its serial rise
 */
export function createBookkeepingRound(
  clusterId: string,
  revision: number,
  rows: readonly BookkeepingWrite[],
): Round {
  const writes = new WriteSet(() => Number.POSITIVE_INFINITY);
  for (const { table, key, row } of rows) writes.write(table, key, row && toStoredRow(row));
  const call: CallEffects = {
    serial: revision + 1,
    command: CURSOR_COMMAND,
    timestamp: 0n,
    nowMs: 0,
    result: { type: "returned", value: encodeValue("a result", undefined) },
    isRepeatable: false,
    numbers: [],
    writes: writes.encode(),
  };
  const session = { disk: clusterId, boot: 0, nonce: 0 };
  return { ...EMPTY_ROUND, batches: [{ session, waitingFrom: call.serial, calls: [call] }] };
}
