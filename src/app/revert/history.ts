/**
 * Finds a command in an archive, and the rows that it replaced, without loading the archived state.
 */
import { OracleError } from "../../base/errors.ts";
import type { Disk } from "../../disk/disk.ts";
import { SnapshotReader } from "../../disk/snapshot-format.ts";
import { stageSections } from "../../envelope/snapshot.ts";
import type { RestoreSink } from "../../log.ts";
import { digestRow, type Undo } from "../../machine/built-ins/revert.ts";
import { type Cursor, findOldest, formatCursor, hasCursor } from "../../machine/feed.ts";
import { type Chunk, decodeChunk } from "../../machine/state.ts";
import { decodeKey, type Position } from "../../machine/tables/keys.ts";
import { type Rows, toStoredRow } from "../../machine/tables/rows.ts";
import { decodeWrites, type Write } from "../../machine/tables/writes.ts";
import { decodeBackupHead } from "../../recovery/backup-file.ts";
import type { PeerTimers } from "../../timers.ts";
import { type Base, listBases, streamBackup, toBasePath } from "../archive/bases.ts";
import { openBaseChain, readChain, refuseArchive } from "../archive/chain.ts";
import { type Located, locateChange } from "../archive/points.ts";
import type { Pace } from "../calls/reads.ts";
import { findWriteLimit } from "../process/heap.ts";

export interface Source {
  readonly disk: Disk;
  readonly root: string;
  readonly timers: PeerTimers;
  readonly pace: Pace;
}

/** The running machine. */
export interface Present {
  readonly name: string;
  readonly clusterId: string | undefined;
  readonly seed: number;
  readonly feed: Rows;
}

/** The wait for a recent change to be archived, in ms. */
const WAIT_MS = { total: 5_000, step: 100 };
/** The approximate heap that a revert needs for each row, in addition to the row itself. */
const OVERHEAD_BYTES = 500;

/** @throws OracleError TSO_INVALID_ARGUMENT unless the change is archived and part of `present` */
export async function findChange(source: Source, present: Present, cursor: Cursor) {
  const { disk, root, timers, pace } = source;
  const isRetained = cursor.position >= findOldest(present.feed).position;
  if (isRetained && !hasCursor(present.feed, cursor)) throw refuseForeign(present, cursor);
  const isArchived = ({ clusterId, machines }: Base) =>
    clusterId === present.clusterId &&
    machines.some(({ through }) => through.position >= cursor.position);
  const endsAt = timers.now() + WAIT_MS.total;
  let bases = await listOwnBases(source, present);
  while (!bases.some(isArchived) && timers.now() < endsAt) {
    await new Promise<void>((resolve) => timers.after(WAIT_MS.step, resolve));
    await pace();
    bases = await listOwnBases(source, present);
  }
  const located = await locateChange(disk, root, bases, cursor, pace);
  if (isRetained || (await isInherited(source, present, bases, located))) return located;
  throw refuseForeign(present, cursor);
}

async function listOwnBases({ disk, root }: Source, { name, seed }: Present): Promise<Base[]> {
  const { bases } = await listBases(disk, root);
  return bases.map((base) => ({
    ...base,
    machines: base.machines.filter((each) => each.name === name && each.seed === seed),
  }));
}

/**
 * Whether a change belongs to this cluster's history. A change from before a restore does if this
 * cluster has that cursor, or a later one of the same cluster.
 */
async function isInherited(
  { disk, root, pace }: Source,
  present: Present,
  bases: readonly Base[],
  located: Located,
): Promise<boolean> {
  if (located.base.clusterId === present.clusterId) return true;
  const listMachines = (clusterId: string | undefined) =>
    bases.filter((base) => base.clusterId === clusterId).flatMap(({ machines }) => machines);
  const known = listMachines(present.clusterId).map(({ from }) => formatCursor(from));
  for (const machine of listMachines(located.base.clusterId)) {
    if (machine.through.position < located.cursor.position) continue;
    for await (const { cursor } of readChain(openBaseChain(disk, root, machine))) {
      await pace();
      if (cursor.position < located.cursor.position) continue;
      if (known.includes(formatCursor(cursor)) || hasCursor(present.feed, cursor)) return true;
    }
  }
  return false;
}

function refuseForeign({ name }: Present, cursor: Cursor): OracleError {
  return new OracleError(
    "TSO_INVALID_ARGUMENT",
    `change ${formatCursor(cursor)} is not in the history of machine ${name} in this cluster. It belongs to another machine, or a restore has left it out`,
  );
}

/**
 * Returns the rows that `writes` changed, by `identifyRow`, and the machine's version at the time.
 * @throws OracleError TSO_WRONG_FORMAT, or TSO_LIMIT_REACHED if they do not fit in the heap
 */
export async function readUndos(source: Source, located: Located, writes: Uint8Array) {
  const { disk, root, pace } = source;
  const undos = new Map<string, Undo>();
  const tables = new Set<string>();
  const limit = findWriteLimit();
  let bytes = 0;
  const keep = (id: string, undo: Undo): void => {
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
    const left = undos.get(id)?.left;
    if (left !== undefined) keep(id, { table, key, row, left });
  };
  for (const { table, key, row } of decodeWrites(writes)) {
    tables.add(table);
    keep(identifyRow(table, key), { table, key, row: undefined, left: digestRow(row) });
    await pace();
  }
  let version = 0;
  await streamBase(source, located, (chunk) => {
    if (chunk.type === "head") version = chunk.active.version;
    if (chunk.type !== "rows" || !tables.has(chunk.table)) return;
    const { table } = chunk;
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
  for (const [id, { row, left }] of undos) {
    if (digestRow(row) === left) undos.delete(id);
    await pace();
  }
  return { version, undos };
}

/** Returns a string that identifies a row. Equal keys, such as 1 and 1n, get the same string. */
export function identifyRow(table: string, key: Position): string {
  if (typeof key === "object") return `${table}[${key.map((part) => identifyRow("", part))}]`;
  if (typeof key === "string") return table + JSON.stringify(key);
  return `${table} ${Number.isInteger(key) ? BigInt(key) : key}`;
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
        throw refuseArchive(path, "it is another backup than its range file describes");
      }
      isHead = false;
      await pace();
    }
  }
  reader.end();
  await sink.finish();
}
