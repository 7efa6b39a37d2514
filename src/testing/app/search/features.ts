/** Describes what a command did, in terms that apply to any machine. */
import { decodeRow } from "../../../machine/tables/indexes.ts";
import { isChange, type Outcome, type RowWrite } from "../replicas.ts";

/** One observation, such as `["orders.status", "paid"]`. */
export type Feature = readonly [subject: string, value: string];

/** The number of rows of one command that are described. */
const ROWS_MAX = 8;
/** The number of commands that a row's history keeps. */
const WRITERS_MAX = 4;
/** More rows with the same value count as this many. */
const HOLDERS_MAX = 3;

/** Derives the features of the commands of one sequence. */
export class Observer {
  /** The last commands that changed each row, without immediate repetitions. */
  readonly #writers = new Map<string, readonly string[]>();
  readonly #sizes = new Map<string, number>();
  /** How many rows have each value in each field. */
  readonly #holders = new Map<string, number>();

  listFeatures(command: string, outcome: Outcome): Feature[] {
    if (outcome.status !== "returned") {
      // Messages often contain an ID or an amount.
      return [[`${command} ${outcome.status}`, outcome.reason.replace(/\d+/g, "")]];
    }
    const rows = outcome.rows.slice(0, ROWS_MAX);
    const shape = new Set(rows.map((row) => `${row.table} ${classify(row)}`));
    return [
      [`${command} wrote`, [...shape].join()],
      [`${command} returned`, summarise(outcome.value)],
      ...rows.filter(isChange).flatMap((row) => this.#listRowFeatures(command, row)),
    ];
  }

  onCommitted(command: string, outcome: Outcome): void {
    if (outcome.status !== "returned") return;
    for (const row of outcome.rows.filter(isChange)) {
      const { table, before, after } = row;
      add(this.#sizes, table, Number(after !== undefined) - Number(before !== undefined));
      for (const field of readFields(table, before)) add(this.#holders, `${field}`, -1);
      for (const field of readFields(table, after)) add(this.#holders, `${field}`, 1);
      const writers = this.#writers.get(identify(row)) ?? [];
      if (writers.at(-1) === command) continue;
      this.#writers.set(identify(row), [...writers, command].slice(-WRITERS_MAX));
    }
  }

  #listRowFeatures(command: string, row: RowWrite): Feature[] {
    const { table, before, after } = row;
    const writers = this.#writers.get(identify(row)) ?? [];
    const features: Feature[] = [[`${command} wrote ${table} after`, writers.join()]];
    if (before === undefined) features.push([`${table} size`, `${this.#sizes.get(table) ?? 0}`]);
    const old = readFields(table, before);
    for (const [field, value] of readFields(table, after)) {
      if (old.get(field) === value) continue;
      const holders = Math.min(this.#holders.get(`${[field, value]}`) ?? 0, HOLDERS_MAX);
      // Many bugs need two rows that refer to the same thing. Empty fields are equal all the time.
      const shared = value === NOTHING ? "" : `${holders}`;
      features.push([field, value], [`${command} shared ${field}`, shared]);
    }
    return features;
  }
}

function identify({ table, key }: RowWrite): string {
  return `${table} ${key}`;
}

function classify({ before, after }: RowWrite): string {
  if (before === after) return "kept";
  if (before === undefined) return "inserted";
  return after === undefined ? "deleted" : "updated";
}

function add(counts: Map<string, number>, key: string, amount: number): void {
  counts.set(key, (counts.get(key) ?? 0) + amount);
}

/** A row that is not a record counts as one field. */
function readFields(table: string, encoded: string | undefined): Map<string, string> {
  if (encoded === undefined) return new Map();
  const row = decodeRow(encoded);
  if (!isRecord(row)) return new Map([[table, summarise(row)]]);
  return new Map(
    Object.entries(row).map(([name, value]) => [`${table}.${name}`, summarise(value)]),
  );
}

const NOTHING = "nothing";

function summarise(value: unknown): string {
  if (value === undefined || value === null) return NOTHING;
  if (Array.isArray(value)) return `${value.length} items`;
  return typeof value === "object" ? "an object" : String(value);
}

function isRecord(value: unknown): value is object {
  return Object.prototype.toString.call(value) === "[object Object]";
}
