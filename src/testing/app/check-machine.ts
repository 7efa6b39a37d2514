/** A property test that a state machine is deterministic and survives a snapshot. */
import type { Arbitrary as Generator } from "fast-check";
import { invalidOption, messageOf } from "../../base/errors.ts";
import { runDetached } from "../../context.ts";
import type { StateMachine } from "../../log.ts";
import {
  Definition,
  type InputOf,
  type Machine,
  type ReadonlyState,
  type StateDeclaration,
} from "../../machine/definition.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import { BrokenInvariant, type Case, checkCase, Difference, type Invariant } from "./check-case.ts";
import {
  createDefined,
  createHandWritten,
  type Effect,
  type Replica,
  type Step,
  show,
} from "./replicas.ts";

/** A generator of fast-check, such as `fc.string()`. */
export interface Arbitrary<T> {
  generate(...args: never[]): { readonly value: T };
}

/** A generator of inputs for each command. Use `fc.constant(undefined)` if it takes none. */
export type CommandArbitraries<C> = {
  readonly [Name in keyof C]: Arbitrary<InputOf<C[Name]>>;
};

/** The options of {@link checkMachine}. */
export interface CheckMachineOptions<Commands, State = never> {
  /** A generator of inputs for every command. Use `fc.constant(undefined)` for one without input. */
  readonly commands: Commands;
  /** A generator of `tx.user` for each command. @defaultValue no user, as in a call on a node */
  readonly user?: Arbitrary<string | undefined> | undefined;
  /**
   * Receives the tables after every command, and fails the check by throwing or returning false. It
   * must be synchronous. A hand-written machine has no tables.
   */
  readonly invariant?: ((tables: State) => unknown) | undefined;
  /**
   * Whether a command must have the same effects each time that it runs. Set it to false for a
   * definition that uses the clock or random values. A hand-written machine cannot.
   * @defaultValue true
   */
  readonly deterministic?: boolean | undefined;
  /** The number of random command sequences. @defaultValue 100 */
  readonly runs?: number | undefined;
  /** The seed of the generators. @defaultValue a random seed */
  readonly seed?: number | undefined;
  /** With `seed`, repeats only the failure whose message gave these two values. */
  readonly path?: string | undefined;
}

/**
 * Runs random commands on two replicas that have different clocks, time zones and random numbers.
 * It also captures a snapshot while commands continue, restores it, and replays the rest. It needs
 * the package `fast-check`.
 *
 * @param machine a definition, or a function that creates a hand-written state machine
 * @throws Error that says what differed, with the shortest sequence of commands and a way to repeat
 * it. It also throws if the invariant fails, if a command starts a promise, or if a command never
 * succeeded, because the check would prove nothing about it.
 */
export function checkMachine<S extends StateDeclaration, C>(
  machine: Machine<S, C>,
  options: CheckMachineOptions<CommandArbitraries<C>, ReadonlyState<S>>,
): Promise<void>;
export function checkMachine(
  create: () => StateMachine,
  options: CheckMachineOptions<Arbitrary<Uint8Array>>,
): Promise<void>;
export async function checkMachine(
  machine: Machine | (() => StateMachine),
  options: CheckMachineOptions<unknown>,
): Promise<void> {
  const names = {
    commands: true,
    user: true,
    invariant: true,
    deterministic: true,
    runs: true,
    seed: true,
    path: true,
  } as const;
  warnOfUnknownOptions("checkMachine", options, names);
  const { commands, deterministic = true, runs = 100, seed, path } = options;
  if (!deterministic && !(machine instanceof Definition)) {
    throw invalidOption("deterministic is false, but every node runs a hand-written machine");
  }
  const invariant = resolveInvariant(machine, options.invariant);
  // It is an optional peer dependency, which the rest of the test kit does not need.
  const fc = await import("fast-check").catch((cause: unknown) => {
    throw invalidOption("checkMachine needs fast-check: npm install --save-dev fast-check", {
      cause,
    });
  });
  const { create, inputs } = resolveMachine(machine, commands);
  const user = (options.user ?? fc.constant(undefined)) as Generator<string | undefined>;
  if (typeof user.generate !== "function") {
    throw invalidOption('user must be a generator of fast-check, such as fc.constant("shop")');
  }
  const step = fc.oneof(
    ...inputs.map(([command, input]) => fc.record({ command: fc.constant(command), input, user })),
  );
  const cases = fc.record({
    steps: fc.array(step, { minLength: 1, maxLength: 40, size: "max" }),
    captureAt: fc.nat(40),
  });
  /** The last failure of each command that has not succeeded yet. */
  const unproven = new Map(inputs.map(([command]) => [command, ""]));
  const onEffect = ({ command }: Step, { failure, hasStartedPromise }: Effect): void => {
    if (hasStartedPromise) {
      throw new Error(
        `Command ${command} started a promise, but must be synchronous. Look for an async callback or helper.`,
      );
    }
    if (failure === undefined) unproven.delete(command);
    else if (failure !== "" && unproven.has(command)) unproven.set(command, failure);
  };
  const report = await fc.check(
    fc.asyncProperty(cases, (each: Case) =>
      runDetached(() => checkCase(create, each, onEffect, deterministic, invariant)),
    ),
    {
      numRuns: runs,
      ...(seed !== undefined && { seed }),
      ...(path !== undefined && { path, endOnFailure: true }),
    },
  );
  if (report.failed) {
    // Shrinking can leave commands that never ran.
    const count =
      report.errorInstance instanceof BrokenInvariant ? report.errorInstance.count : undefined;
    const steps = report.counterexample?.[0].steps.slice(0, count) ?? [];
    const lines = [
      messageOf(report.errorInstance),
      "",
      ...steps.map((each, index) => `  ${index + 1}. ${formatStep(each)}`),
      "",
      `To repeat this, pass { seed: ${report.seed}, path: "${report.counterexamplePath}" } to checkMachine.`,
    ];
    if (machine instanceof Definition && report.errorInstance instanceof Difference) {
      lines.push(
        "If the command is meant to use the clock or random values, pass { deterministic: false }.",
      );
    }
    throw new Error(lines.join("\n"), { cause: Object(report.errorInstance).cause });
  }
  for (const [command, failure] of path === undefined ? unproven : []) {
    throw new Error(
      `Command ${command} never succeeded, so it was not checked: ${failure || "it refused every generated input"}.`,
    );
  }
}

function formatStep({ command, input, user }: Step): string {
  return `${command}(${show(input)})${user === undefined ? "" : ` as ${user}`}`;
}

function resolveInvariant(machine: unknown, invariant: unknown): Invariant | undefined {
  if (invariant === undefined) return undefined;
  if (typeof invariant === "function" && machine instanceof Definition) {
    return (tables) => invariant(tables);
  }
  throw invalidOption("invariant must be a function, and needs a definition from defineMachine");
}

function resolveMachine(
  machine: unknown,
  commands: unknown,
): {
  readonly create: () => Replica;
  readonly inputs: readonly (readonly [string, Generator<unknown>])[];
} {
  const isDefined = machine instanceof Definition;
  if (!isDefined && typeof machine !== "function") {
    throw invalidOption(
      "checkMachine needs a definition from defineMachine, or a function that creates a StateMachine",
    );
  }
  const inputs = isDefined
    ? Object.keys(machine.commands).map((name) => [name, Object(commands)[name]] as const)
    : [["apply", Object(commands)] as const];
  for (const [name, input] of inputs) {
    if (typeof Object(input).generate !== "function") {
      throw invalidOption(
        `commands${isDefined ? `.${name}` : ""} must be a generator of fast-check`,
      );
    }
  }
  return {
    inputs,
    create: () => (isDefined ? createDefined(machine) : createHandWritten(machine())),
  };
}
