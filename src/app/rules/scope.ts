/** The tables that one callback receives, for as long as it runs. */
import { OracleError } from "../../base/errors.ts";
import type { Key } from "./keys.ts";
import { Rows, type RowsByTable } from "./rows.ts";

/** Receives each effect of a command as it happens. If it throws, the command fails. */
export interface Recorder {
  /** `row` is undefined for a deletion. */
  write(table: string, key: Key, row: string | undefined): void;
  allocate?(key: string, start: bigint, count: number): void;
}

const NO_ROWS = new Rows();

/**
 * Writes go to clones, so a failed command needs no undo. An undo could not repair a tree after a
 * stack overflow or a timeout in the middle of an operation.
 */
export class Scope {
  /** The clones of the tables that were written. */
  readonly changed = new Map<string, Rows>();
  readonly #base: RowsByTable;
  readonly #recorder: Recorder | undefined;
  #isOpen = true;
  #damage: unknown;

  /** @param recorder undefined makes the scope read-only */
  constructor(base: RowsByTable, recorder?: Recorder) {
    this.#base = base;
    this.#recorder = recorder;
  }

  /** @throws OracleError TSO_INVALID_ARGUMENT after `close` */
  checkOpen(what: string): void {
    this.checkIntact();
    if (this.#isOpen) return;
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `${what} was used after its callback had returned. Commands and reads must be synchronous`,
    );
  }

  get isDamaged(): boolean {
    return this.#damage !== undefined;
  }

  /** @throws the exception that interrupted a change, even if the command has caught it */
  checkIntact(): void {
    if (this.#damage !== undefined) throw this.#damage;
  }

  read(table: string): Rows {
    this.checkOpen(`table ${table}`);
    return this.changed.get(table) ?? this.#base.get(table) ?? NO_ROWS;
  }

  /** Stores a row, or deletes it if `row` is undefined. */
  write(table: string, key: Key, row: string | undefined): void {
    const [current, recorder] = [this.read(table), this.#recorder];
    if (recorder === undefined)
      throw new OracleError("TSO_INVALID_ARGUMENT", `table ${table} is read-only here`);
    this.change(() => {
      const rows = this.changed.get(table) ?? current.clone();
      this.changed.set(table, rows);
      recorder.write(table, key, row);
      rows.set(key, row);
    });
  }

  /** Runs a change that must not be left half done. */
  change<T>(run: () => T): T {
    try {
      return run();
    } catch (error) {
      this.#damage = error;
      throw error;
    }
  }

  close(): void {
    this.#isOpen = false;
  }
}
