/** Runs a machine without a log, for `checkMachine`. */
import { inspect } from "node:util";
import { encodeInput } from "../../app/calls/inputs.ts";
import { findWriteLimit } from "../../app/process/heap.ts";
import { runIgnoringPromises } from "../../app/process/started-promises.ts";
import { DefinedMachine } from "../../app/replica/defined-machine.ts";
import { envelope } from "../../envelope/envelope.ts";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { epoch } from "../../lib/base/epoch.ts";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { slot } from "../../lib/base/ids.ts";
import { invariant } from "../../lib/base/invariant.ts";
import type { AppliedAt, StateMachine } from "../../log.ts";
import type { Definition, Tables } from "../../machine/definition.ts";
import { decodeValue } from "../../machine/encoding/values.ts";
import { entryCodec } from "../../machine/entries.ts";
import { formatCalled } from "../../machine/features.ts";
import { Fork } from "../../machine/fork.ts";
import { NewKeyError } from "../../machine/numbers.ts";
import { type CallEffects, EMPTY_ROUND, type Round, roundCodec } from "../../machine/round.ts";
import { decodeRow } from "../../machine/tables/indexes.ts";
import type { Key } from "../../machine/tables/keys.ts";
import { Scope } from "../../machine/tables/scope.ts";
import { TableView } from "../../machine/tables/table.ts";
import { decodeWrites, WriteSet } from "../../machine/tables/writes.ts";
import { causes, runMigration } from "../../machine/transaction.ts";
import { DEFAULT_LIMITS, LIMIT_RANGES } from "../../oracle/rules/limits.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import { packTimestamp } from "../../oracle/rules/timestamp.ts";
import { START_MS } from "../environment.ts";
import { RowWatch } from "./row-watch.ts";

/** A call of a defined machine, or a command of a hand-written one under the name `apply`. */
export interface Step {
  readonly command: string;
  readonly input: unknown;
  readonly user: string | undefined;
  /** The value of `tx.now`, in ms since 1970. */
  readonly nowMs: number;
}

/** How a step ended. Only a step that has returned can have changed anything. */
export type Outcome = { readonly hasStartedPromise?: boolean } & (
  | {
      readonly status: "returned";
      readonly value: unknown;
      /** The rows that it set or deleted. A hand-written machine has none. */
      readonly rows: readonly RowWrite[];
      /** The numbers and the writes, on which two replicas must agree. */
      readonly changes: Pick<CallEffects, "numbers" | "writes"> | undefined;
    }
  /** The command refused, or its input was invalid. */
  | { readonly status: "refused"; readonly code: string; readonly reason: string }
  /** A node survives a command that has thrown, but not one that has crashed. */
  | {
      readonly status: "threw" | "crashed";
      readonly code: string;
      readonly reason: string;
      readonly error: unknown;
    }
);

/** The rows are encoded, and undefined if they do not exist. */
export interface RowWrite {
  readonly table: string;
  readonly key: Key;
  readonly before: string | undefined;
  readonly after: string | undefined;
}

/** What one step did. */
export type Effect = Outcome & {
  /** The returned value as text, or the code of the failure. */
  readonly result: string;
};

/** A step that has run. A definition's state changes only with `commit`. */
export interface Attempt {
  readonly outcome: Outcome;
  commit(): Effect;
}

export interface Replica {
  readonly machine: StateMachine;
  attempt(step: Step, index: number): Attempt;
  /** Returns read-only tables that later steps do not change. A hand-written machine has none. */
  readonly copyTables?: () => Tables;
  /** Runs the `migrate` of `next` on the tables, and discards its writes. */
  readonly tryMigration?: (next: Definition) => void;
}

const EPOCH = epoch(1n);
/** As in `startNode`, the number of sequences has its highest limit. */
const LIMITS = { ...DEFAULT_LIMITS, maxKeys: LIMIT_RANGES.maxKeys.through };
const SESSION = { disk: "test", boot: 1, nonce: 0 };

const at = (index: number): AppliedAt => ({ slot: slot(index + 2), epoch: EPOCH, earlier: [] });

/** Whether a command of a definition has changed a row or taken a number. */
export function hasChanged(outcome: Outcome): boolean {
  if (outcome.status !== "returned") return false;
  return outcome.rows.some(isChange) || Number(outcome.changes?.numbers.length) > 0;
}

export function isChange({ before, after }: RowWrite): boolean {
  return before !== after;
}

export function show(value: unknown): string {
  const unlimited = { depth: null, maxArrayLength: null, maxStringLength: null };
  return inspect(value, { ...unlimited, breakLength: Number.POSITIVE_INFINITY, compact: true });
}

/** Describes each block of numbers that a step took, and each row that it wrote. */
export function listChanges(outcome: Outcome): string[] {
  if (outcome.status !== "returned" || outcome.changes === undefined) return [];
  const { changes } = outcome;
  const numbers = changes.numbers.map(({ key, start, count }) => {
    const block = count === 1 ? start : `${start} to ${start + BigInt(count - 1)}`;
    return `took ${block} from ${show(key)}`;
  });
  const rows = Array.from(decodeWrites(changes.writes), ({ table, key, row }) =>
    row === undefined
      ? `deleted ${table}[${show(key)}]`
      : `set ${table}[${show(key)}] to ${show(decodeRow(row))}`,
  );
  return [...numbers, ...rows];
}

/** Quotes printable ASCII, such as JSON, and shows anything else in hexadecimal. */
function showBytes(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes);
  const text = buffer.toString("latin1");
  return /^[ -~]*$/.test(text) ? `'${text}'` : `0x${buffer.toString("hex")}`;
}

export function createHandWritten(machine: StateMachine): Replica {
  return {
    machine,
    attempt: ({ input }, index) => {
      try {
        if (!isBytes(input)) throw new TypeError("a command must be a Uint8Array");
        const reason = machine.refuses?.(input);
        if (reason !== undefined) return reject({ status: "refused", code: "refused", reason });
        const value = showBytes(machine.apply(input.slice(), at(index)));
        const outcome = { status: "returned", value, rows: [], changes: undefined } as const;
        return { outcome, commit: () => ({ ...outcome, result: value }) };
      } catch (error) {
        return crash(error);
      }
    },
  };
}

/** @param watchesRows whether a command throws `UnstoredChange` if it has made one */
export function createDefined(definition: Definition, watchesRows = false): Replica {
  const oracle = new OracleMachine();
  const machine = new DefinedMachine("machine", definition, oracle);
  const takeOver = oracle.begin({ epoch: EPOCH });
  takeOver.apply({
    type: "take-over",
    epoch: EPOCH,
    now: START_MS,
    limits: LIMITS,
    failoverAdvanceMs: 1,
    maxClockJumpMs: 1_000,
  });
  takeOver.commit();
  const to = { version: definition.version, commands: Object.keys(definition.commands) };
  const apply = (round: Round, index: number): void => {
    const part = { base: machine.state.revision, index: 0, isLast: true };
    machine.apply(
      entryCodec.encode({ type: "effects", ...part, bytes: roundCodec.encode(round) }),
      at(index),
    );
  };
  apply({ ...EMPTY_ROUND, catalog: { indexes: definition.indexes }, activation: { to } }, -1);
  const attempt = ({ command, input, user, nowMs }: Step, index: number): Attempt => {
    const serial = index + 1;
    let encoded: Uint8Array;
    try {
      encoded = encodeInput(definition, command, input);
    } catch (error) {
      if (!(error instanceof OracleError)) return crash(error);
      return reject({ status: "refused", code: error.code, reason: error.detail });
    }
    const calls = [{ serial, command: formatCalled(command, [], user), input: encoded }];
    const batch = { session: SESSION, waitingFrom: serial, after: 0, calls };
    const fork = new Fork({
      name: machine.name,
      definition,
      state: machine.state,
      oracle: oracle.state,
      timestamp: packTimestamp({ physicalMs: nowMs, logical: 0 }),
      enter: () => undefined,
      isLate: () => false,
      findWriteLimit,
      quota: () => undefined,
      createWatch: watchesRows ? () => new RowWatch() : undefined,
      nowMs,
    });
    const { promises } = runIgnoringPromises(() => fork.run(batch));
    const round = fork.finish();
    const outcome = { ...describeCall(round, machine), hasStartedPromise: promises > 0 };
    const commit = (): Effect => {
      apply(round, index);
      const result = outcome.status === "returned" ? show(outcome.value) : outcome.code;
      return { ...outcome, result };
    };
    return { outcome, commit };
  };
  return {
    machine: envelope({ oracle, machine }),
    copyTables: () => copyTables(machine),
    tryMigration(next) {
      const writes = new WriteSet(findWriteLimit);
      const { tables } = machine.state;
      runMigration(tables, [definition, next], writes, definition.indexes, new RowWatch(true));
    },
    attempt: (step, index) => {
      // Most attempts are refused, and their stack traces would take much of the check's time.
      const untraced = runWithoutStackTraces(() => attempt(step, index));
      if (!("error" in untraced.outcome)) return untraced;
      const traced = attempt(step, index);
      return "error" in traced.outcome ? traced : untraced;
    },
  };
}

function runWithoutStackTraces<T>(run: () => T): T {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return run();
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

function reject(outcome: Exclude<Outcome, { status: "returned" }>): Attempt {
  return { outcome, commit: () => ({ ...outcome, result: outcome.code }) };
}

function crash(error: unknown): Attempt {
  return reject({ status: "crashed", code: "crashed", reason: messageOf(error), error });
}

/** A clone shares the nodes of its B-tree, so the cost does not depend on the number of rows. */
function copyTables({ state, definition }: DefinedMachine): Tables {
  const clones = new Map(Array.from(state.tables, ([name, rows]) => [name, rows.clone()]));
  const scope = new Scope(clones, undefined, state.catalog.indexes);
  const open = (name: string) =>
    new TableView(definition.toStoredName(name), scope, definition.indexes);
  return Object.fromEntries(Object.keys(definition.state).map((name) => [name, open(name)]));
}

function describeCall({ batches }: Round, { state }: DefinedMachine): Outcome {
  const call = batches[0]?.calls[0];
  invariant(call !== undefined, "a call with a new serial runs");
  const { result, numbers, writes } = call;
  if (result.type === "returned") {
    const rows = Array.from(decodeWrites(writes), ({ table, key, row: after }) => {
      return { table, key, before: state.tables.get(table)?.get(key), after };
    });
    const value = decodeValue(result.value);
    return { status: "returned", value, rows, changes: { numbers, writes } };
  }
  const { code, detail: reason } = result;
  const error = causes.get(result);
  // Generated strings have padding, as real input does. A placeholder is a bug of the command.
  const isBadInput = error instanceof NewKeyError && error.reason !== "placeholder";
  if (code === "TSO_COMMAND_REFUSED" || isBadInput) return { status: "refused", code, reason };
  return { status: "threw", code, reason, error };
}
