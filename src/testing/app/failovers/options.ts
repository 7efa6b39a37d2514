/** The options of `checkFailovers`, and their validation. */
import { inspect } from "node:util";
import { invalidOption } from "../../../lib/base/errors.ts";
import { type OptionNames, refuseUnknownOptions } from "../../../lib/base/known-options.ts";
import { checkSwitch, integerOption } from "../../../lib/base/options.ts";
import { isSynchronous } from "../../../machine/definition.ts";
import type { InputOf, Machine, ReadonlyState } from "../../../machine/types.ts";
import { type Arbitrary, isGenerator } from "../fast-check.ts";
import type { AnsweredCall, FailoverCall } from "./calls.ts";

/** What the input of a call of {@link checkFailovers} can depend on. */
export interface FailoverContext<Call> {
  /** An idempotency key that only this call and its repetitions have in the case. */
  readonly id: string;
  /** The calls of the case that have their final answer, in the order of those answers. */
  readonly calls: readonly Call[];
}

/** For each command, a generator of inputs, or a function that returns one for the next call. */
export type FailoverCommands<M extends Machine> = {
  readonly [Name in keyof M["commands"]]:
    | Arbitrary<InputOf<M["commands"][Name]>>
    | ((
        context: FailoverContext<FailoverCall<M>>,
      ) => Arbitrary<InputOf<M["commands"][Name]>> | undefined);
};

/** The options of {@link checkFailovers}. */
export interface CheckFailoversOptions<M extends Machine> {
  /**
   * The inputs of every command: a generator as in `checkMachine`, or a function that returns one.
   * The function returns `undefined` if the command cannot be called yet, and another command is
   * then drawn. `fc.constantFrom(...list)` with an empty list has the same meaning.
   *
   * Draw names from a small range, so that calls act on each other's rows.
   */
  readonly commands: FailoverCommands<M>;
  /**
   * Receives each node's tables after each round, and fails the check by throwing or returning
   * false. It must be synchronous, and keep no state.
   *
   * A command that runs twice often leaves valid tables, so compare them with `calls`, which lists
   * every call of the case once: each call that returned must have taken effect once, and no other.
   * Calls overlap, so `a` certainly precedes `b` only if `a.answeredAt < b.startedAt`.
   */
  readonly invariant: (
    tables: ReadonlyState<M["state"]>,
    calls: readonly FailoverCall<M>[],
  ) => unknown;
  /**
   * The commands whose callers pass the call's `id` as its `claim`, or `true` for all. Name only
   * those whose real callers do, because a claim hides a missing idempotency check.
   * @defaultValue false
   */
  readonly claims?: boolean | readonly (keyof M["commands"] & string)[] | undefined;
  /** A generator of `tx.user` for each call. @defaultValue no user, as in a call on a node */
  readonly user?: Arbitrary<string | undefined> | undefined;
  /**
   * Whether the check fails if a command throws anything but a refusal. Set it to false for a
   * machine that throws on purpose. The invariant must hold either way.
   * @defaultValue true
   */
  readonly strict?: boolean | undefined;
  /**
   * The date at which each case begins. Its calls follow in rounds of some seconds, so begin 3
   * seconds before midnight to test the turn of a year. @defaultValue 2027-01-15T08:00Z
   */
  readonly startDate?: Date | undefined;
  /** The name under which a module exports the machine. @defaultValue its only definition */
  readonly exportName?: string | undefined;
  /**
   * The number of cases, each of which takes about half a second.
   * @defaultValue the `numRuns` of `fc.configureGlobal`, or else 20, and up to 60 while a command
   * has not succeeded
   */
  readonly runs?: number | undefined;
  /** The seed of the cases. @defaultValue that of `fc.configureGlobal`, or else random */
  readonly seed?: number | undefined;
  /** With `seed`, repeats only the failure whose message gave these two values. */
  readonly path?: string | undefined;
}

/** A machine whose types are unknown, such as that of a module without a type argument. */
export type UntypedMachine = Machine<
  Machine["state"],
  Readonly<Record<string, (tables: never, input: unknown) => unknown>>
>;

export type Options = CheckFailoversOptions<UntypedMachine>;
export type Context = FailoverContext<AnsweredCall>;

const OPTION_NAMES: OptionNames<Options> = {
  commands: true,
  invariant: true,
  claims: true,
  user: true,
  strict: true,
  startDate: true,
  exportName: true,
  runs: true,
  seed: true,
  path: true,
};

export const RUNS_MAX = 1_000_000;

/**
 * Checks the options that do not depend on the machine.
 * @throws OracleError TSO_INVALID_OPTION
 */
export function checkOptions(options: Options | undefined): void {
  refuseUnknownOptions("checkFailovers", options, OPTION_NAMES);
  const { invariant, user, strict, runs, seed }: Partial<Options> = options ?? {};
  if (!isSynchronous(invariant)) {
    throw invalidOption(
      `invariant is ${describe(invariant)}, but must be a synchronous function that compares the tables with the calls`,
    );
  }
  if (user !== undefined && !isGenerator(user)) {
    throw invalidOption(
      `user is ${describe(user)}, but must be a generator of fast-check, such as fc.constant("shop")`,
    );
  }
  checkSwitch("strict", strict);
  if (runs !== undefined) integerOption("runs", runs, { from: 1, through: RUNS_MAX });
  if (seed !== undefined && !Number.isSafeInteger(seed)) {
    throw invalidOption(`seed is ${describe(seed)}, but must be an integer`);
  }
}

/**
 * Checks the options that name commands.
 * @throws OracleError TSO_INVALID_OPTION
 */
export function checkCommands(
  { commands, claims = false }: Options,
  names: readonly string[],
): void {
  const known = `the machine's commands are ${names.join(", ") || "none"}`;
  if (typeof commands !== "object" || commands === null || isGenerator(commands)) {
    throw invalidOption(
      `commands is ${describe(commands)}, but must be an object with a generator for each command: ${known}`,
    );
  }
  for (const name of Object.keys(commands)) {
    if (!names.includes(name)) throw invalidOption(`commands has ${name}, but ${known}`);
  }
  for (const name of names) {
    if (isGenerator(commands[name]) || isSynchronous(commands[name])) continue;
    throw invalidOption(
      `commands.${name} is ${describe(commands[name])}, but must be a generator of fast-check, or a synchronous function that returns one. For a command without an input, use fc.constant(undefined)`,
    );
  }
  if (typeof claims === "boolean") return;
  if (Array.isArray(claims) && claims.every((name) => names.includes(name))) return;
  throw invalidOption(
    `claims is ${describe(claims)}, but must be true, false or a list of commands: ${known}`,
  );
}

/** Shows a wrong value on one line. */
export function describe(value: unknown): string {
  return inspect(value, { depth: 0, breakLength: Number.POSITIVE_INFINITY });
}
