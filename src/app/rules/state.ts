/** The replicated state of a defined machine, and its snapshot. */
import {
  boolean,
  bytes,
  createCodec,
  list,
  oneOf,
  record,
  type Shape,
  text,
  union,
  whole,
} from "../../base/encoding/shape.ts";
import { OracleError } from "../../base/errors.ts";
import { type Capabilities, capabilitiesShape, type SessionId, sessionIdShape } from "./entries.ts";
import { type Key, toKey } from "./keys.ts";
import { createRows, type Rows, toRowBytes, toStoredRow } from "./table.ts";
import { decodeValue, encodeValue } from "./values.ts";

const FAILURE_CODES = ["TSO_COMMAND_REFUSED", "TSO_COMMAND_FAILED", "TSO_NOT_ACTIVE"] as const;

export type CallResult =
  | { readonly type: "returned"; readonly value: Uint8Array }
  | {
      readonly type: "failed";
      readonly code: (typeof FAILURE_CODES)[number];
      readonly detail: string;
    };

/** The calls of the latest start of one node. */
export interface Session {
  readonly id: SessionId;
  /** The serial of the last call that ran. */
  applied: number;
  /** The results that the node may still be waiting for, by ascending serial. */
  readonly results: Map<number, CallResult>;
}

/** A replica's hash as of a `check` entry. */
export interface Check {
  readonly slot: number;
  readonly hash: number;
}

interface Head {
  active: Capabilities;
  /** The slot of the last migration, or 0. */
  migratedAt: number;
  /** See `Hashes` for this field and the next. */
  hash: number;
  numbersHash: number;
  /** The latest checks, oldest first. */
  checks: readonly Check[];
  /** Whether the last entry was a check. */
  isChecked: boolean;
}

export interface MachineState extends Head {
  /** Also has the tables that only a newer release declares. */
  tables: Map<string, Rows>;
  /** By disk. The session of a removed member stays, or a delayed call would run again. */
  readonly sessions: Map<string, Session>;
}

export function createState(): MachineState {
  return {
    active: { version: 0, commands: [] },
    migratedAt: 0,
    hash: 0,
    numbersHash: 0,
    checks: [],
    isChecked: true,
    tables: new Map(),
    sessions: new Map(),
  };
}

/** Returns an independent copy. The tables are copied on write, so their size does not matter. */
export function cloneState(state: MachineState): MachineState {
  return {
    ...state,
    tables: new Map([...state.tables].map(([name, rows]) => [name, rows.clone()])),
    sessions: new Map(
      [...state.sessions].map(([disk, each]) => [
        disk,
        { ...each, results: new Map(each.results) },
      ]),
    ),
  };
}

type Chunk =
  | ({ readonly type: "head" } & Head)
  | { readonly type: "session"; readonly id: SessionId; readonly applied: number }
  | {
      readonly type: "results";
      readonly disk: string;
      readonly results: readonly { readonly serial: number; readonly result: CallResult }[];
    }
  | {
      readonly type: "rows";
      readonly table: string;
      readonly rows: readonly { readonly key: Uint8Array; readonly row: Uint8Array }[];
    };

export const checksShape: Shape<readonly Check[]> = list(
  record<Check>({ slot: whole(), hash: whole() }),
  64,
);

const resultShape = union<CallResult, "type">("type", {
  returned: [1, record({ value: bytes })],
  failed: [2, record({ code: oneOf(FAILURE_CODES), detail: text })],
});

const chunkCodec = createCodec(
  "a chunk of a defined machine's snapshot",
  1,
  union<Chunk, "type">("type", {
    head: [
      1,
      record({
        active: capabilitiesShape,
        migratedAt: whole(),
        hash: whole(),
        numbersHash: whole(),
        checks: checksShape,
        isChecked: boolean,
      }),
    ],
    session: [2, record({ id: sessionIdShape, applied: whole() })],
    results: [
      3,
      record({ disk: text, results: list(record({ serial: whole(), result: resultShape })) }),
    ],
    rows: [4, record({ table: text, rows: list(record({ key: bytes, row: bytes })) })],
  }),
);

/** Encoding a chunk blocks the event loop, so chunks are small. */
const CHUNK = { items: 1_000, bytes: 256 * 1024 };

/** The chunks depend only on the contents of the state, and not on its history. */
export function* encodeState(state: MachineState): Generator<Uint8Array> {
  yield chunkCodec.encode({ type: "head", ...state });
  for (const [disk, { id, applied, results }] of state.sessions) {
    yield chunkCodec.encode({ type: "session", id, applied });
    const sizeOf = ([, result]: [number, CallResult]): number =>
      result.type === "returned" ? result.value.length : result.detail.length;
    for (const group of split(results, sizeOf))
      yield chunkCodec.encode({
        type: "results",
        disk,
        results: group.map(([serial, result]) => ({ serial, result })),
      });
  }
  for (const [table, rows] of [...state.tables].sort(([a], [b]) => (a < b ? -1 : 1)))
    for (const group of split(rows.entries(), ([key, row]) => String(key).length + row.length))
      yield chunkCodec.encode({
        type: "rows",
        table,
        rows: group.map(([key, row]) => ({ key: encodeValue("a key", key), row: toRowBytes(row) })),
      });
}

/** Adds one chunk of a snapshot to `state`. @throws OracleError TSO_WRONG_FORMAT */
export function restoreChunk(state: MachineState, encoded: Uint8Array): void {
  const chunk = chunkCodec.decode(encoded);
  if (chunk.type === "head") {
    const { type: _, ...head } = chunk;
    Object.assign(state, head);
  } else if (chunk.type === "session") {
    state.sessions.set(chunk.id.disk, { id: chunk.id, applied: chunk.applied, results: new Map() });
  } else if (chunk.type === "results") {
    const session = state.sessions.get(chunk.disk);
    if (session === undefined)
      throw new OracleError("TSO_WRONG_FORMAT", "a snapshot has results without their session");
    for (const { serial, result } of chunk.results) session.results.set(serial, result);
  } else {
    const rows = openRows(state, chunk.table);
    for (const { key, row } of chunk.rows) rows.set(decodeKey(chunk.table, key), toStoredRow(row));
  }
}

function decodeKey(table: string, encoded: Uint8Array): Key {
  try {
    return toKey(table, decodeValue(encoded));
  } catch (cause) {
    throw new OracleError("TSO_WRONG_FORMAT", `a snapshot has a malformed key in table ${table}`, {
      cause,
    });
  }
}

/** Returns the rows of a table. A table that was never used is empty. */
export function openRows({ tables }: Pick<MachineState, "tables">, name: string): Rows {
  const rows = tables.get(name) ?? createRows();
  tables.set(name, rows);
  return rows;
}

function* split<T>(items: Iterable<T>, sizeOf: (item: T) => number): Generator<T[]> {
  let group: T[] = [];
  let size = 0;
  for (const item of items) {
    size += sizeOf(item);
    if (group.push(item) < CHUNK.items && size < CHUNK.bytes) continue;
    yield group;
    [group, size] = [[], 0];
  }
  if (group.length > 0) yield group;
}
