/** Runs a command or a migration, so that all of its effects are applied or none is. */
import { types } from "node:util";
import { crc32 } from "node:zlib";
import { kindOf } from "../../base/encoding/bytes.ts";
import type { Epoch } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import { InvariantViolation } from "../../base/invariant.ts";
import type { OracleOutcome } from "../../oracle/rules/command.ts";
import type { Transaction as Allocation, OracleMachine } from "../../oracle/rules/machine.ts";
import { formatRefusal, type Refusal } from "../../oracle/rules/refusal.ts";
import { physicalMsOf, type Timestamp } from "../../oracle/rules/timestamp.ts";
import type { Definition, RunCommand, Tables, Transaction } from "./definition.ts";
import type { Call } from "./entries.ts";
import { type CallResult, type MachineState, openRows } from "./state.ts";
import { Scope, TableView } from "./table.ts";
import { decodeValue, encodeValue } from "./values.ts";

export interface CommandContext {
  readonly state: MachineState;
  readonly definition: Definition;
  readonly oracle: OracleMachine;
  /** The epoch of the log entry. */
  readonly epoch: Epoch;
}

/** The exception behind a failed result. It exists only on the nodes that ran the command. */
export const causes = new WeakMap<CallResult, unknown>();

const DETAIL_LENGTH_MAX = 1_000;

/** Runs a command. If it throws, only the hash changes, and the result describes the exception. */
export function runCommand(
  context: CommandContext,
  run: RunCommand,
  { command, input }: Call,
  timestamp: Timestamp,
): CallResult {
  const { state, definition } = context;
  const scope = new Scope(state.hash);
  const numbers = new Numbers(context, scope);
  const tx: Transaction = {
    timestamp,
    timeMs: physicalMsOf(timestamp),
    nextNumber: (key, options) => numbers.allocate(key, options),
    refuse: (message) => {
      throw new OracleError("TSO_COMMAND_REFUSED", String(message));
    },
  };
  let result: CallResult;
  try {
    const returned = run(openTables(state, definition, scope), decodeValue(input), tx);
    checkSynchronous(`command ${command}`, returned);
    const value = new Uint8Array(encodeValue(`the result of ${command}`, returned));
    scope.record("returned", value);
    result = { type: "returned", value };
  } catch (error) {
    if (error instanceof InvariantViolation) throw error;
    scope.rollBack();
    // Messages differ between versions of Node, so the hash includes only the fact of the failure.
    scope.hash = state.hash;
    scope.record("failed");
    result = toFailure(command, error);
    causes.set(result, error);
  } finally {
    scope.close();
  }
  if (result.type === "returned") numbers.commit(timestamp);
  else numbers.abandon();
  state.hash = scope.hash ?? 0;
  return result;
}

/**
 * Returns the tables and the hash after a migration to `next`, without changing `state`.
 * @throws any exception of the migration
 */
export function runMigration(
  state: MachineState,
  current: Definition,
  next: Definition,
): Pick<MachineState, "tables" | "hash"> {
  const tables = new Map(
    Object.keys(next.state).map((name) => [name, openRows(state, name).clone()]),
  );
  const [before, after] = [new Scope(), new Scope(state.hash)];
  try {
    const returned = next.migrate?.(
      openTables({ tables }, next, after),
      openTables(state, current, before),
    );
    checkSynchronous("migrate", returned);
    return { tables, hash: after.hash ?? 0 };
  } finally {
    before.close();
    after.close();
  }
}

function openTables(
  state: Pick<MachineState, "tables">,
  definition: Definition,
  scope: Scope,
): Tables {
  const tables: Record<string, TableView> = {};
  for (const name in definition.state)
    tables[name] = new TableView(name, openRows(state, name), scope);
  return tables;
}

/** @throws OracleError TSO_INVALID_ARGUMENT if `returned` is a promise */
export function checkSynchronous(what: string, returned: unknown): void {
  if (!types.isPromise(returned)) return;
  // It rejects as soon as it uses a table, which must not end the process.
  returned.catch(() => undefined);
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    `${what} returned a promise, but must be synchronous`,
  );
}

function toFailure(command: string, error: unknown): CallResult {
  const isRefusal = error instanceof OracleError && error.code === "TSO_COMMAND_REFUSED";
  const detail = isRefusal ? error.detail : `${command} was rolled back: ${describeThrown(error)}`;
  return {
    type: "failed",
    code: isRefusal ? "TSO_COMMAND_REFUSED" : "TSO_COMMAND_FAILED",
    detail: detail.slice(0, DETAIL_LENGTH_MAX).toWellFormed(),
  };
}

/** A command can throw any value, and converting an arbitrary object to a string can throw too. */
export function describeThrown(error: unknown): string {
  if (error instanceof OracleError) return error.detail;
  if (types.isNativeError(error)) return `${error.name}: ${error.message}`;
  return typeof error === "string" ? error : `it threw ${kindOf(error)}`;
}

/** The numbers that one command allocates. */
class Numbers {
  readonly #context: CommandContext;
  readonly #scope: Scope;
  #allocation: Allocation | undefined;
  readonly #blocks: (readonly [key: string, start: bigint, count: number])[] = [];

  constructor(context: CommandContext, scope: Scope) {
    this.#context = context;
    this.#scope = scope;
  }

  allocate(key: string, options: Parameters<Transaction["nextNumber"]>[1] = {}): bigint {
    this.#scope.checkOpen("tx.nextNumber");
    const { first, count } = checkRequest(key, options);
    const { oracle, epoch } = this.#context;
    this.#allocation ??= oracle.begin({ epoch });
    // `sequence-init` would also reset a restored sequence that has not granted anything yet.
    const isNew =
      oracle.state.sequence(key) === undefined && this.#blocks.every(([each]) => each !== key);
    if (first !== undefined && isNew) {
      const outcome = this.#allocation.apply({ type: "sequence-init", epoch, key, first });
      if (outcome.type !== "sequence-ready") throw toError(key, outcome);
    }
    const outcome = this.#allocation.apply({ type: "sequence", groups: [[{ key, count }]] });
    const group = outcome.type === "sequence" ? outcome.groups[0] : undefined;
    const start = group?.type === "granted" ? group.starts[0] : undefined;
    if (start === undefined) throw toError(key, group?.type === "refused" ? group : outcome);
    this.#blocks.push([key, start, count]);
    this.#scope.record([key, start, count]);
    return start;
  }

  /** @param timestamp identifies the call in the hash */
  commit(timestamp: Timestamp): void {
    const { state } = this.#context;
    this.#allocation?.commit();
    for (const block of this.#blocks)
      state.numbersHash = crc32(`${timestamp} ${block}`, state.numbersHash);
  }

  abandon(): void {
    this.#allocation?.abandon();
  }
}

function checkRequest(
  key: unknown,
  options: Parameters<Transaction["nextNumber"]>[1],
): { readonly first: bigint | undefined; readonly count: number } {
  const { first, count = 1, ...others } = options ?? {};
  const isValid =
    typeof key === "string" &&
    typeof options === "object" &&
    Object.keys(others).length === 0 &&
    (first === undefined || (typeof first === "bigint" && first >= 0n));
  if (isValid) return { first, count };
  throw new OracleError(
    "TSO_INVALID_ARGUMENT",
    'tx.nextNumber takes a string and the options first (a bigint, at least 0) and count, as in tx.nextNumber("invoices", { first: 1n })',
  );
}

function toError(
  key: string,
  outcome: OracleOutcome | { readonly type: "refused"; readonly refusal: Refusal },
): Error {
  if (outcome.type !== "refused")
    return new InvariantViolation("a command runs in the epoch of the last take-over", {
      outcome: outcome.type,
    });
  const { refusal } = outcome;
  const isLimit = refusal.reason === "key-limit" || refusal.reason === "sequence-overflow";
  return new OracleError(
    isLimit ? "TSO_LIMIT_REACHED" : "TSO_INVALID_ARGUMENT",
    `sequence ${JSON.stringify(key.slice(0, 200))} was refused: ${formatRefusal(refusal)}`,
  );
}
