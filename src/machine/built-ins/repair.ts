/** The command behind reverts and corrections. It replaces all of its rows, or none. */
import { createHash } from "node:crypto";
import {
  createCodec,
  list,
  optional,
  record,
  text,
  viewedBytes,
  whole,
} from "../../lib/base/encoding/shape.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { type Attribution, cursorShape } from "../attribution.ts";
import type { Definition } from "../definition.ts";
import { encodeValue } from "../encoding/values.ts";
import {
  type CommandItem,
  type Cursor,
  decodeTouched,
  findHead,
  hasCursor,
  readFeed,
} from "../feed.ts";
import { FEED_TABLE } from "../tables/catalog.ts";
import { decodeKey, identifyRow } from "../tables/keys.ts";
import { toRowBytes, toStoredRow } from "../tables/rows.ts";
import type { Scope } from "../tables/scope.ts";
import type { Write } from "../tables/writes.ts";
import type { Transaction } from "../types.ts";

/** A write that applies only to the expected row. */
export interface Replacement extends Write {
  /** The digest of the row that is replaced. */
  readonly expected: string;
}

/** Rows that can only be replaced together, because they may exchange unique values. */
export type Group = readonly Replacement[];

export interface RepairInput extends Omit<Attribution, "user"> {
  /** The version of the machine that the rows belong to. */
  readonly version: number;
  readonly groups: readonly Group[];
  /** The last change that a revert has read. No later one may have written any of the rows. */
  readonly readThrough?: Cursor | undefined;
}

export interface RepairContext {
  readonly definition: Definition;
  /** The earlier commands that the feed does not have yet. */
  readonly unapplied: readonly CommandItem[];
  readonly attribute: (attribution: Attribution) => void;
}

/** The outcomes for a row. The refusal `conflicts` has an index into this list for each row. */
export const OUTCOMES = ["restored", "already-restored", "changed", "index", "undeclared"] as const;
export type Outcome = (typeof OUTCOMES)[number];

export const REVERT_COMMAND = "#revert";
export const CORRECT_COMMAND = "#correct";

/** The number of changes that the leader checks for one batch, while other calls wait. */
const UNREAD_CHANGES_MAX = 10_000;

/**
 * The codec of the input, which can exceed the size limit of a value, because a single row can
 * reach it. An absent row is empty. Format 1 is refused, because its sender has not read the history.
 */
const inputCodec = createCodec(
  "the input of a revert from a node with another release of tsoracle",
  2,
  record({
    version: whole(),
    groups: list(list(record({ table: text, key: viewedBytes, row: viewedBytes, expected: text }))),
    reason: optional(text),
    reverts: optional(cursorShape),
    readThrough: optional(cursorShape),
  }),
);

export function encodeRepair(input: RepairInput): Uint8Array {
  const { version, reason, reverts, readThrough } = input;
  const encode = ({ table, key, row = "", expected }: Replacement) => ({
    table,
    key: encodeValue("a key", key),
    row: toRowBytes(row),
    expected,
  });
  const groups = input.groups.map((group) => group.map(encode));
  return inputCodec.encode({ version, groups, reason, reverts, readThrough });
}

/** Returns the timestamp of the change. It refuses with `outdated`, `conflicts` or `migrated`. */
export function runRepairCommand(
  scope: Scope,
  input: Uint8Array,
  tx: Transaction,
  { definition, unapplied, attribute }: RepairContext,
): bigint {
  const { version, groups, readThrough, reason, reverts } = decodeRepair(input);
  checkVersion(version, definition);
  if (readThrough !== undefined && !isUnwritten(scope, groups.flat(), readThrough, unapplied)) {
    throw tx.refuse("a row may have been written in the meantime", { code: "outdated" });
  }
  const outcomes = groups.flatMap((group) => replaceGroup(scope, group, definition));
  if (outcomes.some(isConflict)) {
    const data = Uint8Array.from(outcomes, (each) => OUTCOMES.indexOf(each));
    throw tx.refuse("some rows are in conflict", { code: "conflicts", data });
  }
  attribute({ reason, reverts });
  return tx.timestamp;
}

/** @throws OracleError TSO_COMMAND_REFUSED */
export function checkVersion(version: number, active: Pick<Definition, "version">): void {
  if (version === active.version) return;
  throw new OracleError(
    "TSO_COMMAND_REFUSED",
    `the rows belong to version ${version}, but version ${active.version} is active, and a revert or a correction cannot cross a migration. Repair the current rows, or restore the archive to a point`,
    { refusal: { code: "migrated" } },
  );
}

/** Returns the outcome for each row. The leader and the rehearsal of a revert both run it. */
export function replaceGroup(scope: Scope, group: Group, definition: Definition): Outcome[] {
  const outcomes = group.map((each) => classify(scope, each, definition));
  const wanted = group.filter((_, at) => outcomes[at] === "restored");
  const current = wanted.map((each) => ({ ...each, row: scope.read(each.table).get(each.key) }));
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

/** @throws OracleError if an index refuses a row */
export function replaceRows(scope: Scope, writes: readonly Write[]): void {
  if (writes.length > 1) {
    for (const { table, key } of writes) scope.write(table, key, undefined);
  }
  for (const { table, key, row } of writes) scope.write(table, key, row);
}

export function isConflict(outcome: Outcome): outcome is "changed" | "index" | "undeclared" {
  return outcome !== "restored" && outcome !== "already-restored";
}

export function digestRow(row: string | undefined): string {
  return row === undefined ? "" : createHash("sha256").update(row, "latin1").digest("base64");
}

/** Returns what happens to a row unless an index refuses it. */
function classify(
  scope: Scope,
  { table, key, expected }: Replacement,
  active: Definition,
): Outcome {
  if (!active.storedNames.includes(table)) return "undeclared";
  return digestRow(scope.read(table).get(key)) === expected ? "restored" : "changed";
}

/** Whether it is certain that no command after `cursor` has written any of the rows. */
function isUnwritten(
  scope: Scope,
  rows: readonly Write[],
  cursor: Cursor,
  unapplied: readonly CommandItem[],
): boolean {
  const feed = scope.read(FEED_TABLE);
  if (!hasCursor(feed, cursor)) return false;
  if (findHead(feed).position - cursor.position > UNREAD_CHANGES_MAX) return false;
  const ids = new Set(rows.map(({ table, key }) => identifyRow(table, key)));
  const touchesRows = (item: CommandItem): boolean => {
    for (const { table, key } of decodeTouched(item)) {
      if (ids.has(identifyRow(table, key))) return true;
    }
    return false;
  };
  for (const { item } of readFeed(feed, cursor)) {
    if (item.type === "migration" || touchesRows(item)) return false;
  }
  return !unapplied.some(touchesRows);
}

function decodeRepair(bytes: Uint8Array): RepairInput {
  const input = inputCodec.decode(bytes);
  const groups = input.groups.map((group) =>
    group.map(({ table, key, row, expected }) => ({
      table,
      key: decodeKey(table, key),
      row: row.length === 0 ? undefined : toStoredRow(row),
      expected,
    })),
  );
  return { ...input, groups };
}
