/** Rounds that write the library's own tables without a caller. */
import { CURSOR_COMMAND } from "./built-ins/cursors.ts";
import { encodeValue } from "./encoding/values.ts";
import { type CallEffects, EMPTY_ROUND, type Round } from "./round.ts";
import { toStoredRow } from "./tables/rows.ts";
import { WriteSet } from "./tables/writes.ts";

/**
 * A replica recognises bookkeeping by the command's name, and one of 0.12.0 would put the writes of
 * a new name into the feed. These rounds therefore borrow the name of the consumers' command. No
 * cursor moves, because replicas apply the logged writes without running the command.
 */
const BOOKKEEPING_COMMAND = CURSOR_COMMAND;

export interface BookkeepingWrite {
  readonly table: string;
  readonly key: string;
  /** The encoded row, or undefined to delete it. */
  readonly row: Uint8Array | undefined;
}

/**
 * Returns a round with the effects of a bookkeeping command. They bypass the feed.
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
    command: BOOKKEEPING_COMMAND,
    timestamp: 0n,
    nowMs: 0,
    result: { type: "returned", value: encodeValue("a result", undefined) },
    isRepeatable: false,
    numbers: [],
    writes: writes.encode(),
  };
  // The format requires a session for every call, and identifies it by `disk`. Using a node's session
  // would consume a serial that the node gives to one of its own calls.
  const session = { disk: clusterId, boot: 0, nonce: 0 };
  return { ...EMPTY_ROUND, batches: [{ session, waitingFrom: call.serial, calls: [call] }] };
}

/** Acknowledges the result of a bookkeeping round within that round, because it has no caller. */
export function dropResult(round: Round): Round {
  const batches = round.batches.flatMap((batch) => [
    batch,
    { ...batch, waitingFrom: batch.waitingFrom + 1, calls: [] },
  ]);
  return { ...round, batches };
}
