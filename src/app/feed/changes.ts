/** Reads the change feed from this node's replica. A consumer holds only its cursor. */
import { inspect } from "node:util";
import { CALL_OPTIONS, type CallLimits, type CallOptions } from "../../client/limits.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { refuseUnknownCallOptions } from "../../lib/base/known-options.ts";
import type { Definition } from "../../machine/definition.ts";
import {
  formatCursor,
  itemCodec,
  parseCursor,
  readItem,
  resolveCursor,
  type StoredItem,
} from "../../machine/feed.ts";
import { decodeRow } from "../../machine/tables/indexes.ts";
import { decodeWrites } from "../../machine/tables/writes.ts";
import type { StateDeclaration, TableDeclaration } from "../../machine/types.ts";
import { type Timestamp, timestamp } from "../../oracle/rules/timestamp.ts";
import type { Reads } from "../calls/reads.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";

/** The last write of one command to one key. */
export type ChangedRow<S extends StateDeclaration = StateDeclaration> = {
  [Name in keyof S & string]: S[Name] extends TableDeclaration<infer K, infer Row>
    ? { readonly table: Name; readonly key: K } & (
        | { readonly type: "set"; readonly row: Row }
        | { readonly type: "delete" }
      )
    : never;
}[keyof S & string];

/**
 * A command that has taken effect, and has written rows or taken numbers.
 * @category Start here
 */
export interface Change<S extends StateDeclaration = StateDeclaration> {
  /**
   * The position of this change in the feed. Pass it as `after` to continue with the next change,
   * on any node.
   */
  readonly cursor: string;
  /** The name of the command. */
  readonly command: string;
  /**
   * The authenticated caller, as in `tx.user`. It is absent for a call on a node, without access
   * rules, and in changes that were stored before 0.4.0.
   */
  readonly user?: string;
  /** The reason that was given for a revert or a correction. */
  readonly reason?: string;
  /** The cursor of the change that this one undoes, if its command is `#revert`. */
  readonly reverts?: string;
  /** The command's `tx.timestamp`. */
  readonly timestamp: Timestamp;
  /** The command's `tx.now`. */
  readonly time: Date;
  /**
   * The rows that the command set or deleted. Their order is unspecified, so a copy must defer its
   * constraints until it has applied all of them.
   */
  readonly writes: readonly ChangedRow<S>[];
  /** The numbers `[start, start + count)` that the command took from each sequence. */
  readonly numbers: readonly {
    readonly key: string;
    readonly start: bigint;
    readonly count: number;
  }[];
}

/** The options of `node.changes`. `deadlineMs` limits only the initial wait for the leader. */
export interface ChangesOptions extends CallOptions {
  /**
   * The cursor of the change or scan after which the iteration begins.
   * @defaultValue the moment at which the feed was added
   */
  readonly after?: string | undefined;
  /**
   * What happens at a new version of the machine, whose migration's writes are not in the feed.
   * `"skip"` suits a consumer that reacts to commands, but would leave a copy of the rows outdated.
   * `"throw"` fails with TSO_CURSOR_LOST, and `error.cursor` is the cursor after the migration.
   * @defaultValue "throw"
   */
  readonly migrations?: "throw" | "skip" | undefined;
}

const CHANGES_OPTIONS = { ...CALL_OPTIONS, after: true, migrations: true };

/** @throws OracleError TSO_INVALID_ARGUMENT */
export function checkChangesOptions(options: ChangesOptions = {}): void {
  refuseUnknownCallOptions(
    "changes",
    options,
    CHANGES_OPTIONS,
    () => "It takes deadlineMs, signal, migrations, and its cursor as { after: cursor }",
  );
  const { migrations = "throw" } = options;
  if (migrations !== "throw" && migrations !== "skip") {
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `migrations is ${inspect(migrations).slice(0, 200)}, but must be "throw" or "skip"`,
    );
  }
}

/**
 * Makes a generator stop promptly when it is closed. A generator queues `return` and `throw` behind
 * a pending `next`, which never settles on an idle feed. Here they first abort `ended`, upon which
 * the generator must finish.
 */
export function makeInterruptible<T>(
  generate: (ended: AbortSignal) => AsyncGenerator<T, void>,
): AsyncGenerator<T, void> {
  const ended = new AbortController();
  const generator = generate(ended.signal);
  for (const method of ["return", "throw"] as const) {
    const end = generator[method].bind(generator);
    generator[method] = (value) => {
      ended.abort();
      return end(value);
    };
  }
  return generator;
}

/**
 * Yields the items that follow `after`, including silent ones, until the signal is aborted.
 * @throws OracleError TSO_CURSOR_LOST, TSO_INVALID_ARGUMENT, TSO_NOT_ACTIVE, or as a read
 */
export async function* followFeed(
  machine: DefinedMachine,
  reads: Reads,
  after: string | undefined,
  limits: CallLimits,
): AsyncGenerator<StoredItem, void> {
  const { signal } = limits;
  const given = parseCursor(after);
  if (after !== undefined && given === undefined) {
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `after is ${inspect(after).slice(0, 200)}, but must be the cursor of a change or a scan`,
    );
  }
  try {
    // A replica that is behind would take a valid cursor for a lost one.
    const { seed } = await reads.startLoop(() => machine.openFeed(), limits);
    let cursor = given ?? { position: 0, hash: seed };
    const pace = reads.createPace(signal);
    for (;;) {
      const { rows } = machine.openFeed();
      const item = readItem(rows, resolveCursor(rows, cursor));
      if (item === undefined) {
        const { changeCount } = machine;
        await reads.nextChange(signal, () => machine.changeCount !== changeCount);
      } else {
        cursor = item.cursor;
        yield item;
      }
      await pace();
    }
  } catch (error) {
    if (!signal?.aborted || error !== signal.reason) throw error;
  }
}

/** @throws OracleError TSO_CURSOR_LOST for a migration, with its `cursor` */
export function toChange(stored: StoredItem, definition: Definition): Change {
  const item = itemCodec.decode(stored.bytes);
  const cursor = formatCursor(stored.cursor);
  if (item.type === "migration") {
    throw new OracleError(
      "TSO_CURSOR_LOST",
      `the feed has reached the migration to version ${item.version}, whose writes it does not have. Scan the tables again or, if those writes do not matter to this consumer, pass { migrations: "skip" } or continue after ${cursor}`,
      { cursor },
    );
  }
  const { command, numbers, nowMs, user, reason, reverts } = item;
  const writes = Array.from(decodeWrites(item.writes), (write): ChangedRow => {
    const { key, row } = write;
    const table = definition.findTable(write.table) ?? write.table;
    if (row === undefined) return { type: "delete", table, key };
    return { type: "set", table, key, row: decodeRow(row) };
  });
  return {
    cursor,
    command,
    ...(user !== undefined && { user }),
    ...(reason !== undefined && { reason }),
    ...(reverts !== undefined && { reverts: formatCursor(reverts) }),
    timestamp: timestamp(item.timestamp),
    time: new Date(nowMs),
    writes,
    numbers,
  };
}
