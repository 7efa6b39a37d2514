/**
 * Finds the rows that a command replaced. A change records only the new rows, so the earlier value
 * is the last one in the base backup or in the changes between it and the command. Both are
 * streamed, and only the command's own keys are kept, so the archived state is never loaded.
 */

import { stageSections } from "../../envelope/snapshot.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { SnapshotReader } from "../../lib/disk/snapshot-format.ts";
import type { RestoreSink } from "../../log.ts";
import { digestRow, type Replacement } from "../../machine/built-ins/repair.ts";
import { type Chunk, decodeChunk } from "../../machine/snapshot.ts";
import { openRows } from "../../machine/state.ts";
import { compareKeys, decodeKey, identifyRow } from "../../machine/tables/keys.ts";
import { type Rows, toStoredRow } from "../../machine/tables/rows.ts";
import { decodeWrites, type Write } from "../../machine/tables/writes.ts";
import { decodeBackupHead } from "../../recovery/backup-file.ts";
import { streamBackup } from "../archive/files/base-backup.ts";
import { toBasePath } from "../archive/files/bases.ts";
import { createArchiveError, openBaseChain, readChain } from "../archive/reading/chain.ts";
import type { Located } from "../archive/reading/locate.ts";
import { findWriteLimit } from "../process/heap.ts";
import type { Source } from "./history.ts";

/** The approximate heap that a revert needs for each row, in addition to the row itself. */
const OVERHEAD_BYTES = 700;

/**
 * Returns the rows that `writes` changed, by `identifyRow`, and the machine's version at the time.
 * @throws OracleError TSO_WRONG_FORMAT, or TSO_LIMIT_REACHED if they do not fit in the heap
 */
export async function readUndos(source: Source, located: Located, writes: Uint8Array) {
  const { disk, root, pace } = source;
  const undos = new Map<string, Replacement>();
  const tables = new Map<string, Rows>();
  const limit = findWriteLimit();
  let bytes = 0;
  const keep = (id: string, undo: Replacement): void => {
    const before = undos.get(id);
    bytes += (undo.row?.length ?? 0) - (before?.row?.length ?? 0);
    if (before === undefined) bytes += OVERHEAD_BYTES + id.length;
    undos.set(id, undo);
    if (bytes <= limit) return;
    throw new OracleError(
      "TSO_LIMIT_REACHED",
      `the earlier rows need more than ${limit} bytes of memory, which is half of this node's free heap. Revert on a node with a larger heap`,
    );
  };
  const noteEarlier = ({ table, key, row }: Write): void => {
    const id = identifyRow(table, key);
    const expected = undos.get(id)?.expected;
    if (expected !== undefined) keep(id, { table, key, row, expected });
  };
  for (const { table, key, row } of decodeWrites(writes)) {
    openRows({ tables }, table).set(key, "");
    keep(identifyRow(table, key), { table, key, row: undefined, expected: digestRow(row) });
    await pace();
  }
  let version = 0;
  await streamBase(source, located, (chunk) => {
    if (chunk.type === "head") version = chunk.active.version;
    if (chunk.type !== "rows" || !tables.has(chunk.table)) return;
    const { table } = chunk;
    if (!mayHaveAny(chunk, openRows({ tables }, table))) return;
    for (const { key, row } of chunk.rows) {
      noteEarlier({ table, key: decodeKey(table, key), row: toStoredRow(row) });
    }
  });
  for await (const { cursor, item } of readChain(openBaseChain(disk, root, located.machine))) {
    if (cursor.position === located.cursor.position) break;
    for (const write of item.type === "command" ? decodeWrites(item.writes) : []) {
      if (tables.has(write.table)) noteEarlier(write);
      await pace();
    }
  }
  for (const [id, { row, expected }] of undos) {
    if (digestRow(row) === expected) undos.delete(id);
    await pace();
  }
  return { version, undos };
}

/**
 * Whether a chunk can have any of the keys. A snapshot lists a table's rows in the order of their
 * keys, so the chunk's first and last key decide that.
 */
function mayHaveAny({ table, rows }: Extract<Chunk, { type: "rows" }>, keys: Rows): boolean {
  const first = rows.at(0);
  const last = rows.at(-1);
  if (first === undefined || last === undefined) return false;
  const [next] = keys.entries(decodeKey(table, first.key));
  return next !== undefined && compareKeys(next[0], decodeKey(table, last.key)) <= 0;
}

async function streamBase(
  { disk, root, pace }: Source,
  { base, machine }: Located,
  onChunk: (chunk: Chunk) => void,
): Promise<void> {
  const ignore = (): void => undefined;
  const stage = (): RestoreSink => ({
    write: (bytes) => onChunk(decodeChunk(bytes)),
    finish: () => ({ install: ignore, discard: ignore }),
    discard: ignore,
  });
  const sink = stageSections(new Map([[machine.name, { stage }]]), {
    used: new Set(),
    isPart: true,
  });
  const reader = new SnapshotReader();
  let isHead = true;
  for await (const bytes of streamBackup(disk, root, base)) {
    for (const chunk of reader.push(bytes)) {
      if (!isHead) {
        await sink.write(chunk);
      } else if (decodeBackupHead(chunk).entry !== base.entry) {
        const path = toBasePath(root, base.serial, "backup");
        throw createArchiveError(path, "it is another backup than its range file describes");
      }
      isHead = false;
      await pace();
    }
  }
  reader.end();
  await sink.finish();
}
