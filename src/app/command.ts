/** Attaches a schema to a command. */
import { invalidOption } from "../base/errors.ts";
import { type InputSchema, isSynchronous, type Transaction } from "../machine/definition.ts";
import { shareRegistry } from "../machine/shared-registry.ts";

/** The schemas of the functions that `command` has returned. */
export const ownSchemas = shareRegistry("ownSchemas", new WeakMap<object, InputSchema>());

/**
 * Defines a command with a synchronous Standard Schema, such as one of Zod, Valibot or ArkType.
 * Callers pass the schema's input, the calling node validates it, and `run` receives the output.
 *
 * @returns a command for `defineMachine`. Its fourth parameter only carries the caller's type.
 * @throws OracleError TSO_INVALID_OPTION
 */
export function command<Tables, Output, Result, Input = unknown>(
  schema: InputSchema<Output> & {
    readonly "~standard": { readonly types?: { readonly input: Input } | undefined };
  },
  run: (state: Tables, input: NoInfer<Output>, tx: Transaction) => Result,
): (state: Tables, input: Output, tx: Transaction, types?: { readonly input: Input }) => Result {
  if (typeof schema?.["~standard"]?.validate !== "function" || !isSynchronous(run))
    throw invalidOption("command takes a Standard Schema, and then a synchronous function");
  // One function can be used with several schemas.
  const wrapped: typeof run = (state, input, tx) => run(state, input, tx);
  ownSchemas.set(wrapped, schema);
  return wrapped;
}
