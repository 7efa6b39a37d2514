/** The command that puts earlier rows back, each only if it still is as a given command left it. */
import { createHash } from "node:crypto";
import {
  boolean,
  createCodec,
  list,
  record,
  text,
  viewedBytes,
  whole,
} from "../../base/encoding/shape.ts";
import { OracleError } from "../../base/errors.ts";
import type { Definition, Transaction } from "../definition.ts";
import { encodeValue } from "../encoding/values.ts";
import { decodeKey } from "../tables/keys.ts";
import { toRowBytes, toStoredRow } from "../tables/rows.ts";
import type { Scope } from "../tables/scope.ts";
import type { Write } from "../tables/writes.ts";

/** The write that undoes a change to one row. `row` is the earlier row. */
export interface Undo extends Write {
  /** The digest of the row that the command left. */
  readonly left: string;
}

/** Rows that exchange unique values in a cycle, and so can only be restored together. */
export type Group = readonly Undo[];

export interface RevertInput {
  /** The version of the machine that the rows belong to. */
  readonly version: number;
  readonly skipConflicts: boolean;
  readonly groups: readonly Group[];
}

/**
 * The possible outcomes for a row. The command returns, or refuses with, one byte for each row,
 * which is an index into this list.
 */
export const OUTCOMES = ["restored", "already-restored", "changed", "index", "undeclared"] as const;
export type Outcome = (typeof OUTCOMES)[number];

export const REVERT_COMMAND = "#revert";

/**
 * The codec of the input, which can exceed the size limit of a value, because a single row can
 * reach it. An absent row is empty.
 */
const inputCodec = createCodec(
  "the input of a revert",
  1,
  record({
    version: whole(),
    skipConflicts: boolean,
    groups: list(list(record({ table: text, key: viewedBytes, row: viewedBytes, left: text }))),
  }),
);

export function encodeRevert(input: RevertInput): Uint8Array {
  const encode = ({ table, key, row = "", left }: Undo) => ({
    table,
    key: encodeValue("a key", key),
    row: toRowBytes(row),
    left,
  });
  return inputCodec.encode({ ...input, groups: input.groups.map((group) => group.map(encode)) });
}

export function runRevertCommand(
  scope: Scope,
  input: Uint8Array,
  tx: Transaction,
  definition: Definition,
): Uint8Array {
  const { version, skipConflicts, groups } = inputCodec.decode(input);
  checkVersion(version, definition);
  const outcomes = groups.flatMap((group) => {
    const undos = group.map(({ table, key, row, left }) => ({
      table,
      key: decodeKey(table, key),
      row: row.length === 0 ? undefined : toStoredRow(row),
      left,
    }));
    return restoreGroup(scope, undos, definition);
  });
  const data = Uint8Array.from(outcomes, (each) => OUTCOMES.indexOf(each));
  if (skipConflicts || !outcomes.some(isConflict)) return data;
  throw tx.refuse("some rows are in conflict", { code: "conflicts", data });
}

/** @throws OracleError TSO_COMMAND_REFUSED */
export function checkVersion(version: number, active: Definition): void {
  if (version === active.version) return;
  throw new OracleError(
    "TSO_COMMAND_REFUSED",
    `the command ran in version ${version}, but version ${active.version} is active, and a revert cannot cross a migration. Restore the archive to a point, or repair the rows with a command`,
    { refusal: { code: "migrated" } },
  );
}

/** Returns the outcome for each row. The leader and the rehearsal of a revert both run it. */
export function restoreGroup(scope: Scope, group: Group, definition: Definition): Outcome[] {
  const outcomes = group.map((undo) => classify(scope, undo, definition));
  const wanted = group.filter((_, at) => outcomes[at] === "restored");
  const current = wanted.map((undo) => ({ ...undo, row: scope.read(undo.table).get(undo.key) }));
  try {
    replaceRows(scope, wanted);
    return outcomes;
  } catch (error) {
    if (!(error instanceof OracleError) || scope.isDamaged) throw error;
    // An index refuses a write before it happens, so a single row is unchanged.
    if (wanted.length > 1) replaceRows(scope, current);
    return outcomes.map((each) => (each === "restored" ? "index" : each));
  }
}

/** Returns what happens to a row unless an index refuses it. */
export function classify(scope: Scope, undo: Undo, definition: Definition): Outcome {
  if (!definition.storedNames.includes(undo.table)) return "undeclared";
  const current = scope.read(undo.table).get(undo.key);
  if (current === undo.row) return "already-restored";
  return digestRow(current) === undo.left ? "restored" : "changed";
}

export function isConflict(outcome: Outcome): outcome is "changed" | "index" | "undeclared" {
  return outcome !== "restored" && outcome !== "already-restored";
}

export function digestRow(row: string | undefined): string {
  return row === undefined ? "" : createHash("sha256").update(row, "latin1").digest("base64");
}

function replaceRows(scope: Scope, writes: readonly Write[]): void {
  if (writes.length > 1) {
    for (const { table, key } of writes) scope.write(table, key, undefined);
  }
  for (const { table, key, row } of writes) scope.write(table, key, row);
}
