/** The lines of `tables changes`, as text, JSON and CSV. */
import type { Base } from "../../app/archive/files/bases.ts";
import { escapeControls } from "../../lib/base/control-codes.ts";
import { unreachable } from "../../lib/base/invariant.ts";
import { isoTime } from "../../lib/platform/format.ts";
import { decodeValue } from "../../machine/encoding/values.ts";
import { type CommandItem, formatCursor } from "../../machine/feed.ts";
import { formatValue, tag } from "../../machine/json/format.ts";
import { isHidden } from "../../machine/tables/catalog.ts";
import type { Position } from "../../machine/tables/keys.ts";
import { toRowBytes } from "../../machine/tables/rows.ts";
import { decodeWrites } from "../../machine/tables/writes.ts";
import type { HistoryEvent } from "../archive/history.ts";
import { formatJson } from "../io/print.ts";
import { BYTE_ORDER_MARK, formatSheetLine, markAsText } from "./csv-lines.ts";

/** A row as a command or a base has it. It is undefined if the command deleted it. */
export type Version = readonly [key: Position, row: string | undefined];

export interface Listed {
  readonly machine: string;
  readonly event: HistoryEvent;
  /** Present with `--key`. */
  readonly versions?: readonly Version[] | undefined;
}

interface Call {
  readonly command: string;
  readonly user: string | undefined;
  readonly reason: string | undefined;
  readonly reverts: string | undefined;
}

interface Description {
  readonly time?: string;
  readonly fields: object;
  /** The command, and who called it. */
  readonly call?: Call;
  readonly text: string;
}

const TIME_LENGTH = isoTime(0).length;
const COLUMNS = "time cursor machine command user reason reverts effects key row".split(" ");
export const CSV_HEADER = BYTE_ORDER_MARK + formatSheetLine(COLUMNS);

export function formatChange({ machine, event, versions }: Listed, isJson: boolean): string {
  const { time, call, fields, text } = describe(event, versions);
  const cursor = formatCursor(event.cursor);
  const lines = isJson
    ? [
        formatJson({
          type: event.type,
          machine,
          cursor,
          time,
          ...call,
          ...fields,
          rows: versions?.map(toJson),
        }),
      ]
    : [
        `${(time ?? "-").padEnd(TIME_LENGTH)}  ${cursor}  ${formatName(machine)}  ${call ? formatCall(call, text) : text}`,
        ...(versions ?? []).map((version) => `  ${toCells(version).join("  ")}`),
      ];
  return lines.map((line) => `${escapeControls(line)}\n`).join("");
}

/** Returns one line, or one for each version of a row. The output may go to a terminal too. */
export function formatChangeAsCsv({ machine, event, versions }: Listed): string {
  const { time, call, text } = describe(event, versions);
  const { command, user, reason, reverts } = call ?? {};
  const labels = [machine, command, user, reason].map((cell) => cell && markAsText(cell));
  const cells = [time, formatCursor(event.cursor), ...labels, reverts, text];
  const rows = versions?.length ? versions.map(toCells) : [[undefined, undefined]];
  return rows
    .map((row) => formatSheetLine([...cells, ...row].map((cell) => cell && escapeControls(cell))))
    .join("");
}

function formatCall({ command, user, reason, reverts }: Call, effects: string): string {
  return [
    formatName(command),
    effects,
    reverts && `reverts ${reverts}`,
    user && `by ${formatName(user)}`,
    reason && `reason ${JSON.stringify(reason)}`,
  ]
    .filter(Boolean)
    .join("  ");
}

function describe(event: HistoryEvent, versions: Listed["versions"]): Description {
  switch (event.type) {
    case "command":
      return describeCommand(event.item);
    case "base":
      return describeBase(event.base, versions?.length === 0);
    case "migration":
      return {
        fields: { version: event.version },
        text: `(migration to version ${event.version}, whose writes are not archived)`,
      };
    case "gap":
      return {
        fields: { changes: event.cursor.position - event.after.position },
        text: `(gap: changes ${event.after.position + 1} to ${event.cursor.position} are missing)`,
      };
    case "restore":
      return { fields: {}, text: "(restore: the history continues from this cursor)" };
    default:
      return unreachable(event);
  }
}

function describeBase({ fromMs }: Base, isAbsent: boolean): Description {
  const text = isAbsent ? "(base backup, without this row)" : "(base backup)";
  return { time: isoTime(fromMs), fields: {}, text };
}

function describeCommand(item: CommandItem): Description {
  const { command, user, reason, reverts, nowMs, numbers, writes } = item;
  const counts = new Map<string, { table: string; writes: number; deletes: number }>();
  for (const { table, row } of decodeWrites(writes)) {
    if (isHidden(table)) continue;
    const count = counts.get(table) ?? { table, writes: 0, deletes: 0 };
    count[row === undefined ? "deletes" : "writes"] += 1;
    counts.set(table, count);
  }
  const tables = [...counts.values()];
  const sum = (field: "writes" | "deletes") => tables.reduce((all, each) => all + each[field], 0);
  const effects = [
    ...tables.map(
      (each) => `${formatName(each.table)}: ${each.writes} written, ${each.deletes} deleted`,
    ),
    ...numbers.map(({ key, start, count }) => {
      const range =
        count === 1 ? `number ${start}` : `numbers ${start} to ${start + BigInt(count - 1)}`;
      return `${range} of ${formatName(key)}`;
    }),
  ];
  return {
    time: isoTime(nowMs),
    call: { command, user, reason, reverts: reverts && formatCursor(reverts) },
    fields: { numbers, writes: sum("writes"), deletes: sum("deletes"), tables },
    text: effects.join("; "),
  };
}

function toJson([key, row]: Version): unknown {
  return tag(
    row === undefined ? { key, deleted: true } : { key, row: decodeValue(toRowBytes(row)) },
  );
}

function toCells([key, row]: Version): readonly string[] {
  const value = row === undefined ? "deleted" : formatValue(decodeValue(toRowBytes(row)));
  return [formatValue(key), value];
}

/** Quotes a name that could be mistaken for another part of the line. */
function formatName(name: string): string {
  return /^[\w./#$-]+$/.test(name) ? name : JSON.stringify(name);
}
