/**
 * Gapless numbers for rows in the application's database. A number is granted only for a committed
 * row, with the row's ID as the claim, so any process can finish what another one started.
 */
import { invalidOption, messageOf, OracleError } from "../../base/errors.ts";
import { integerArgument, requireMethods } from "../../base/options.ts";
import { type ClientTimers, waitWith } from "../../timers.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import { invalid, u64Argument } from "../arguments.ts";
import { HOUR_MS } from "../options.ts";
import type { SequenceBlock } from "../results.ts";
import type { GetSeqOptions } from "../sequences/options.ts";
import { type AuditClient, type AuditReport, type AuditRows, auditSequence } from "./audit.ts";
import {
  checkKeyedRow,
  type KeyedRow,
  nameOf,
  notStored,
  type PendingRow,
  type RowFailure,
  type RowId,
  show,
  type ValidRow,
} from "./rows.ts";
import { Sweep, type SweepReport } from "./sweep.ts";
import { type NumberingCallbacks, Table } from "./table.ts";

/** Options of `OracleClient.numbering`. Each callback must finish within the client's deadline. */
export interface NumberingOptions<Id extends RowId = RowId> extends NumberingCallbacks<Id> {
  /**
   * The first number of each sequence that does not exist yet, as for `getSeq`. On a server that
   * does not support it, rows fail and take no number.
   * @defaultValue 0
   */
  readonly first?: bigint | undefined;
  /**
   * Called once for each sweep in which rows failed, with a summary and those rows. It is also
   * called, with no rows, if a sweep of `sweepEvery` fails as a whole.
   * @defaultValue emits a process warning with the code TSO_SWEEP_FAILED
   */
  readonly onError?: ((error: Error, failed: readonly RowFailure<Id>[]) => void) | undefined;
}

/** Gives gapless numbers to committed rows. Any number of processes may do so concurrently. */
export interface Numbering<Id extends RowId = RowId> {
  /**
   * Takes the number of a committed row, stores it and returns it. A repeated call returns the same
   * number. If the call fails, a committed row stays pending, and a sweep numbers it.
   *
   * @throws OracleError TSO_INVALID_ARGUMENT if the row is invalid, or if it has no claim and
   * `pending` does not return it, usually because it is not committed. No number is taken.
   * @throws OracleError TSO_INVALID_ARGUMENT if the row is still pending after `store` has returned.
   * The number stays reserved for the row.
   * @throws the errors of `getSeq`, and any error that a callback throws.
   */
  assign(row: KeyedRow<Id> | PendingRow<Id>): Promise<bigint>;
  /**
   * Numbers all pending rows. A row that fails does not stop the sweep. It is listed in the result,
   * and passed to `onError`.
   *
   * @throws any error that `pending` throws, and the error of `getSeq` if the servers are
   * unavailable.
   * @throws the signal's reason if the signal is aborted, once the rows in flight have finished.
   */
  sweep(options?: { readonly signal?: AbortSignal | undefined }): Promise<SweepReport<Id>>;
  /**
   * Sweeps now, and again `intervalMs` (1 to 3600000) after each sweep has ended. Errors are passed
   * to `onError`. The process stays alive until the sweeper is stopped or the client is closed.
   */
  sweepEvery(intervalMs: number): Sweeper;
  /**
   * Compares the claims of the sequence `key` with its rows, and changes nothing. It can run while
   * rows are being numbered. It holds the IDs and numbers of all these rows in memory.
   *
   * @throws OracleError TSO_INVALID_ARGUMENT if a row is invalid.
   * @throws the errors of `listClaims`, and any error that `rows` throws.
   */
  audit(key: string, rows: AuditRows): Promise<AuditReport>;
}

/** Sweeps on a timer. */
export interface Sweeper extends AsyncDisposable {
  /** Starts no further rows, and waits for those in flight. It is safe to call more than once. */
  stop(): Promise<void>;
}

/** The calls of `OracleClient` that numbering makes. */
interface NumberingClient extends AuditClient {
  getSeq(key: string, count: number, options: GetSeqOptions): Promise<SequenceBlock>;
  leaderChanges(signal: AbortSignal): AsyncIterable<unknown>;
}

export interface NumberingContext {
  readonly client: NumberingClient;
  readonly timers: ClientTimers;
  /** The time limit for each callback. */
  readonly deadlineMs: number;
}

/** The latest time that a `Date` can represent. No server's clock can reach it. */
const END_OF_TIME_MS = 8.64e15;

/** Implements `OracleClient.numbering`. */
export function createNumbering<Id extends RowId>(
  context: NumberingContext,
  options: NumberingOptions<Id>,
): Numbering<Id> {
  checkOptions(options);
  const { client, timers, deadlineMs } = context;
  const { first, onError = warn } = options;
  const table = new Table(options, timers, deadlineMs);

  const take = async ({ row, claim, sinceMs }: ValidRow<Id>): Promise<bigint> => {
    try {
      return (await client.getSeq(row.key, 1, { claim, since: sinceMs, first })).start;
    } catch (error) {
      throw explainDate(error, row);
    }
  };

  const report = (error: Error, failed: readonly RowFailure<Id>[]): void => {
    // A handler that throws or rejects must not end the sweeps.
    (async () => onError(error, failed))().catch((thrown: unknown) =>
      warn(new Error(`onError threw ${show(messageOf(thrown))} for: ${error.message}`)),
    );
  };

  const assign: Numbering<Id>["assign"] = async (row) => {
    const claim = checkKeyedRow(row);
    const page = await table.readAll();
    const pending = page.valid.get(claim);
    if (pending === undefined) {
      const rejected = page.rejected.find((each) => nameOf(each.row) === claim);
      if (rejected !== undefined) throw rejected.error;
      const known = await findClaim(client, row.key, claim);
      if (known !== undefined) return known;
      throw notPending(row, page.rejected);
    }
    if (pending.row.key !== row.key) {
      throw invalid(
        `row ${show(row.id)} is stored with the key ${show(pending.row.key)}, but assign was given ${show(row.key)}; pass the stored key`,
      );
    }
    const number = await take(pending);
    await table.store(pending.row.id, number);
    // Every row is checked, because a policy or a trigger can discard the updates of only some rows.
    if ((await table.readAll()).valid.has(claim)) throw notStored(number);
    return number;
  };

  const sweep: Numbering<Id>["sweep"] = async (sweepOptions) => {
    warnOfUnknownOptions("sweep", sweepOptions, { signal: true });
    const pass = new Sweep(table, take, sweepOptions?.signal);
    try {
      await pass.run();
      return pass.report;
    } finally {
      const { failed } = pass.report;
      if (failed.length > 0) report(summarise(failed), failed);
    }
  };

  return {
    assign,
    sweep,
    sweepEvery: (intervalMs) =>
      startSweeper(context, intervalMs, async (signal) => {
        try {
          await sweep({ signal });
        } catch (cause) {
          const isClosed = cause instanceof OracleError && cause.code === "TSO_CLOSED";
          const isStopped = signal.aborted && cause === signal.reason;
          if (!isStopped && !isClosed) {
            report(new Error(`the sweep failed: ${messageOf(cause)}`, { cause }), []);
          }
        }
      }),
    audit: (key, rows) => auditSequence(client, key, rows),
  };
}

/**
 * Returns the number of an existing claim, and never takes a new one. Servers answer a known claim
 * regardless of `since`, but refuse a new claim whose `since` is in the future.
 */
async function findClaim(
  client: NumberingClient,
  key: string,
  claim: string,
): Promise<bigint | undefined> {
  try {
    return (await client.getSeq(key, 1, { claim, since: END_OF_TIME_MS })).start;
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_INVALID_ARGUMENT") return undefined;
    throw error;
  }
}

function startSweeper(
  { client, timers }: NumberingContext,
  intervalMs: number,
  sweep: (signal: AbortSignal) => Promise<void>,
): Sweeper {
  integerArgument("intervalMs", intervalMs, { from: 1, through: HOUR_MS });
  const stopping = new AbortController();
  const { signal } = stopping;
  const stopWithClient = async (): Promise<void> => {
    for await (const _ of client.leaderChanges(signal)); // ends when the client is closed
    stopping.abort();
  };
  const repeat = async (): Promise<void> => {
    while (!signal.aborted) {
      await sweep(signal);
      await waitWith((ms, run) => timers.afterKeepingAlive(ms, run), intervalMs, signal);
    }
  };
  const ended = Promise.all([stopWithClient(), repeat()]);
  const stop = async (): Promise<void> => {
    stopping.abort();
    await ended;
  };
  return { stop, [Symbol.asyncDispose]: stop };
}

function checkOptions<Id extends RowId>(options: NumberingOptions<Id>): void {
  requireMethods("numbering's argument", options, ["pending", "store"], "{ pending, store }");
  warnOfUnknownOptions("numbering", options, {
    pending: true,
    store: true,
    first: true,
    onError: true,
  });
  if (options.first !== undefined) u64Argument("first", options.first);
  if (options.onError !== undefined && typeof options.onError !== "function") {
    throw invalidOption(`onError is ${show(options.onError)}, but must be a function`);
  }
}

function notPending({ id, key }: KeyedRow, rejected: readonly RowFailure[]): OracleError {
  const nameless = rejected.find(({ row }) => nameOf(row) === "");
  const advice =
    nameless === undefined
      ? "Call assign after the commit, and check that pending returns every row without a number. If the row already has a number, read it from the row"
      : `pending returned a row without a valid id: ${messageOf(nameless.error)}`;
  return invalid(
    `row ${show(id)} is not pending and has no claim on ${show(key)}, so no number was taken. ${advice}`,
  );
}

/**
 * Restates a refusal of `since` in terms of the row. Substituting the current time would be unsafe:
 * a retry would have another date, and could take a second number after the claim has expired.
 */
function explainDate(error: unknown, { createdAt }: PendingRow): unknown {
  if (!(error instanceof OracleError)) return error;
  const { code, detail } = error;
  const isAhead = code === "TSO_INVALID_ARGUMENT" && detail.includes("lies in the future");
  if (!isAhead && code !== "TSO_CLAIM_FORGOTTEN") return error;
  return new OracleError(
    code,
    `the row's createdAt, ${show(createdAt)}, is too far in the ${isAhead ? "future" : "past"}. It must be the time of the insert; if the column holds local time without a time zone, convert it to UTC in pending (${detail})`,
    { cause: error },
  );
}

function summarise(failed: readonly RowFailure[]): Error {
  const examples = failed
    .slice(0, 3)
    .map(({ row, error }) => `row ${show(row?.id)}: ${messageOf(error)}`);
  return new Error(`${failed.length} of the pending rows failed; ${examples.join("; ")}`, {
    cause: failed[0]?.error,
  });
}

function warn(error: Error): void {
  process.emitWarning(error.message, { type: "TsoracleWarning", code: "TSO_SWEEP_FAILED" });
}
