/** The types of the calls that `checkFailovers` shows to generators and to the invariant. */
import type { OracleError } from "../../../lib/base/errors.ts";
import type { InputOf, Machine } from "../../../machine/types.ts";

/**
 * A call of {@link checkFailovers} as its caller saw it, however often that caller sent it. Compare
 * `command` to narrow the type of `input`, and also `status` to narrow that of `result`.
 */
export type FailoverCall<M extends Machine> = {
  [Name in keyof M["commands"]]: AnsweredCall<
    Name,
    InputOf<M["commands"][Name]>,
    M["commands"][Name] extends (...args: never[]) => infer Result ? Result : never
  >;
}[keyof M["commands"]];

/** A {@link FailoverCall} of one command. */
export type AnsweredCall<Name = string, Input = unknown, Result = unknown> = {
  /** A key that only this call and its repetitions have in the case, such as `call-3`. */
  readonly id: string;
  readonly command: Name;
  /** The generated input, before a schema transforms it. Do not change it. */
  readonly input: Input;
  /** The command's `tx.user`. */
  readonly user: string | undefined;
  /** Whether the caller sent the call again, because the outcome of an attempt was unknown. */
  readonly wasRepeated: boolean;
  /** The virtual time of the first attempt, in milliseconds. */
  readonly startedAt: number;
  /** The virtual time of the final answer, in milliseconds. */
  readonly answeredAt: number;
} & (
  | { readonly status: "returned"; readonly result: Result; readonly error?: undefined }
  | {
      /** The last attempt was refused or threw, or its input was invalid. */
      readonly status: "rejected";
      readonly result?: undefined;
      readonly error: OracleError;
    }
);
