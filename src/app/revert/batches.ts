/** Splits the rows of a revert into batches. */
import { OracleError } from "../../lib/base/errors.ts";
import type { Group } from "../../machine/built-ins/repair.ts";
import type { Definition } from "../../machine/definition.ts";
import { encodeValue } from "../../machine/encoding/values.ts";
import { BUILT_IN_BYTES_MAX } from "../../machine/entries.ts";
import { REASON_LENGTH_MAX } from "./repair.ts";

export type Batch = readonly Group[];

/** The size of a batch, which is small because other calls wait while it runs. */
const BATCH = { rows: 500, bytes: 128 * 1024 };
/** The maximum size that the encoding adds to each row of a batch. */
const FRAMING_BYTES = 32;
/** The maximum size of the rows of one call. A character of the reason takes up to three bytes. */
export const GROUP_BYTES_MAX = BUILT_IN_BYTES_MAX - 4 * REASON_LENGTH_MAX;

/**
 * Yields batches of at most `bytesMax`, unless a single group is larger.
 * @throws OracleError TSO_LIMIT_REACHED
 */
export function* splitBatches(
  groups: readonly Group[],
  definition: Definition,
  bytesMax: number,
): Generator<Batch> {
  let batch: Group[] = [];
  let total = { rows: 0, bytes: 0 };
  for (const group of groups) {
    const bytes = measureRows(group);
    if (bytes > GROUP_BYTES_MAX) {
      throw new OracleError(
        "TSO_LIMIT_REACHED",
        `cannot revert: ${group.length} rows of table ${definition.findTable(group[0]?.table ?? "")} exchange unique values in a cycle, and need ${bytes} bytes in one batch, but the limit is ${GROUP_BYTES_MAX}`,
      );
    }
    total = { rows: total.rows + group.length, bytes: total.bytes + bytes };
    const isFull = total.rows > BATCH.rows || total.bytes > Math.min(BATCH.bytes, bytesMax);
    if (batch.length > 0 && isFull) {
      yield batch;
      batch = [];
      total = { rows: group.length, bytes };
    }
    batch.push(group);
  }
  if (batch.length > 0) yield batch;
}

/** Returns an upper bound of the size of rows in a call, and so in the feed. */
export function measureRows(rows: Group): number {
  let bytes = 0;
  for (const { table, key, row = "", expected } of rows) {
    bytes += FRAMING_BYTES + table.length + encodeValue("a key", key).length;
    bytes += row.length + expected.length;
  }
  return bytes;
}
