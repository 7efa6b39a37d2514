/** The types of what `machine.mts` and `rules.mts` provide and receive. */
import type { Arbitrary } from "fast-check";
import type { InputOf, Machine, OracleError, ReadonlyState, StateDeclaration } from "tsoracle/app";

/** A generator of inputs for each command. Use `fc.constant(undefined)` if it takes none. */
export type Inputs<M extends Machine> = {
  readonly [Name in keyof M["commands"]]: Arbitrary<InputOf<M["commands"][Name]>>;
};

export type Tables<M extends Machine> = ReadonlyState<M["state"]>;

/** A call of `M`. Compare `command` and `status` to narrow the types of `input` and `result`. */
export type Call<M extends Machine> = {
  [Name in keyof M["commands"]]: AnsweredCall<
    Name,
    InputOf<M["commands"][Name]>,
    M["commands"][Name] extends (...args: never[]) => infer Result ? Result : never
  >;
}[keyof M["commands"]];

/** A call as its caller saw it, however often that caller sent it. */
export type AnsweredCall<Name = string, Input = unknown, Result = unknown> = {
  /** The key that `inputs` received. */
  readonly id: string;
  readonly command: Name;
  readonly input: Input;
  /** The virtual time of the first attempt, in milliseconds. */
  readonly startedAt: number;
  /** The virtual time of the final answer, in milliseconds. */
  readonly answeredAt: number;
} & Answer<Result>;

export type Answer<Result = unknown> =
  | { readonly status: "returned"; readonly result: Result }
  /** The command refused or threw, or its input was invalid. */
  | { readonly status: "rejected"; readonly error: OracleError };

type Command = (tables: never, input: unknown) => unknown;

/** All that the property knows about the machine under test. */
export interface Subject {
  /** Returns the machine as a new process would load it. */
  loadMachine(): Machine<StateDeclaration, Readonly<Record<string, Command>>>;
  inputs(id: string): Readonly<Record<string, Arbitrary<unknown>>>;
  invariant(tables: object, calls: readonly AnsweredCall[]): unknown;
}
