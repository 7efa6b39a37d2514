/** Runs a machine without a log, for `checkMachine`. */
import { inspect } from "node:util";
import { encodeInput } from "../../app/calls/inputs.ts";
import { findWriteLimit } from "../../app/process/heap.ts";
import { runIgnoringPromises } from "../../app/process/started-promises.ts";
import { DefinedMachine } from "../../app/replica/defined-machine.ts";
import { envelope } from "../../envelope/envelope.ts";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { epoch } from "../../lib/base/epoch.ts";
import { OracleError } from "../../lib/base/errors.ts";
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
import { Scope } from "../../machine/tables/scope.ts";
import { TableView } from "../../machine/tables/table.ts";
import { decodeWrites } from "../../machine/tables/writes.ts";
import { causes, type Thrown } from "../../machine/transaction.ts";
import { DEFAULT_LIMITS, LIMIT_RANGES } from "../../oracle/rules/limits.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import { packTimestamp, physicalMsOf } from "../../oracle/rules/timestamp.ts";
import { START_MS, STEP_MS } from "../environment.ts";

/** A call of a defined machine, or a command of a hand-written one under the name `apply`. */
export interface Step {
  readonly command: string;
  readonly input: unknown;
  readonly user?: string | undefined;
  /** The value of `tx.now`. By default, the steps are `STEP_MS` apart. */
  readonly nowMs?: number;
}

/** What one step did. Two replicas must agree on `result` and `changes`. */
export interface Effect {
  readonly result: string;
  /** The value that a command of a definition returned, which `result` shows. */
  readonly value?: unknown;
  readonly changes?: Pick<CallEffects, "numbers" | "writes">;
  /** The message of a deliberate refusal. */
  readonly refusal?: string;
  /** Set if the step did not succeed. It is empty for a deliberate refusal. */
  readonly failure?: string | undefined;
  /** Set if the command ran, and threw anything but a refusal. */
  readonly thrown?: Thrown;
  readonly hasStartedPromise?: boolean;
}

export interface Replica {
  readonly machine: StateMachine;
  apply(step: Step, index: number): Effect;
  /** Returns read-only tables that later steps do not change. A hand-written machine has none. */
  readonly copyTables?: () => Tables;
}

const EPOCH = epoch(1n);
/** As in `startNode`, the number of sequences has its highest limit. */
const LIMITS = { ...DEFAULT_LIMITS, maxKeys: LIMIT_RANGES.maxKeys.through };
const SESSION = { disk: "test", boot: 1, nonce: 0 };

const at = (index: number): AppliedAt => ({ slot: slot(index + 2), epoch: EPOCH, earlier: [] });

/** Returns the value of `tx.now` for a step, in ms since 1970. */
export function findTimeMs({ nowMs }: Step, index: number): number {
  return nowMs ?? START_MS + STEP_MS * (index + 1);
}

export function show(value: unknown): string {
  const unlimited = { depth: null, maxArrayLength: null, maxStringLength: null };
  return inspect(value, { ...unlimited, breakLength: Number.POSITIVE_INFINITY, compact: true });
}

/** Describes each block of numbers that a step took, and each row that it wrote. */
export function listChanges({ changes }: Effect): string[] {
  if (changes === undefined) return [];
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
    apply: ({ input }, index) => {
      if (!isBytes(input)) throw new TypeError("a command must be a Uint8Array");
      const failure = machine.refuses?.(input);
      if (failure !== undefined) return { result: "refused", failure };
      return { result: showBytes(machine.apply(input.slice(), at(index))) };
    },
  };
}

export function createDefined(definition: Definition): Replica {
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
  return {
    machine: envelope({ oracle, machine }),
    copyTables: () => copyTables(machine),
    apply: (step, index) => {
      const { command, input, user } = step;
      const serial = index + 1;
      let encoded: Uint8Array;
      try {
        encoded = encodeInput(definition, command, input);
      } catch (error) {
        if (!(error instanceof OracleError)) throw error;
        return { result: error.code, failure: error.detail };
      }
      const calls = [{ serial, command: formatCalled(command, [], user), input: encoded }];
      const batch = { session: SESSION, waitingFrom: serial, after: 0, calls };
      const timestamp = packTimestamp({ physicalMs: findTimeMs(step, index), logical: 0 });
      const fork = new Fork({
        name: machine.name,
        definition,
        state: machine.state,
        oracle: oracle.state,
        timestamp,
        enter: () => undefined,
        isLate: () => false,
        findWriteLimit,
        quota: () => undefined,
        nowMs: physicalMsOf(timestamp),
      });
      const { promises } = runIgnoringPromises(() => fork.run(batch));
      const round = fork.finish();
      apply(round, index);
      return { ...describeCall(round), hasStartedPromise: promises > 0 };
    },
  };
}

/** A clone shares the nodes of its B-tree, so the cost does not depend on the number of rows. */
function copyTables({ state, definition }: DefinedMachine): Tables {
  const clones = new Map(Array.from(state.tables, ([name, rows]) => [name, rows.clone()]));
  const scope = new Scope(clones, undefined, state.catalog.indexes);
  const open = (name: string) =>
    new TableView(definition.toStoredName(name), scope, definition.indexes);
  return Object.fromEntries(Object.keys(definition.state).map((name) => [name, open(name)]));
}

function describeCall({ batches }: Round): Effect {
  const call = batches[0]?.calls[0];
  invariant(call !== undefined, "a call with a new serial runs");
  const { result, numbers, writes } = call;
  if (result.type === "returned") {
    const value = decodeValue(result.value);
    return { result: show(value), value, changes: { numbers, writes } };
  }
  if (result.code === "TSO_COMMAND_REFUSED") {
    return { result: result.code, failure: "", refusal: result.detail };
  }
  const error = causes.get(result);
  // Generated strings have padding, as real input does. A placeholder is a bug of the command.
  if (error instanceof NewKeyError && error.reason !== "placeholder") {
    return { result: result.code, failure: result.detail };
  }
  return { result: result.code, failure: result.detail, thrown: { error } };
}
