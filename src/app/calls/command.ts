/** Attaches a schema to a command or a query. */

import { invalidOption } from "../../lib/base/errors.ts";
import { shareRegistry } from "../../lib/platform/shared-registry.ts";
import { isSynchronous } from "../../machine/definition.ts";
import type { InputSchema, QueryContext, Transaction } from "../../machine/types.ts";

/** The schemas of the functions that `command` and `query` have returned. */
export const ownSchemas = shareRegistry("ownSchemas", new WeakMap<object, InputSchema>());

/**
 * Defines a command with a synchronous Standard Schema, such as one of Zod, Valibot or ArkType.
 * Callers pass the schema's input, the calling node validates it, and `run` receives the output.
 * The type of the tables is inferred only inside `defineMachine`, so annotate it elsewhere.
 *
 * The output must be a value that a row can have, and not, for example, a `Decimal`. If the schema
 * throws, the call fails with TSO_INVALID_ARGUMENT, and `error.cause` is the exception. Calling the
 * returned function directly, as from another command, skips the schema.
 * @returns a command for `defineMachine`. Its fourth parameter only carries the caller's type.
 * @throws OracleError TSO_INVALID_OPTION
 * @category Start here
 */
export function command<Tables, Output, Result, Input = unknown>(
  schema: InputSchema<Output> & {
    readonly "~standard": { readonly types?: { readonly input: Input } | undefined };
  },
  run: (state: Tables, input: NoInfer<Output>, tx: Transaction) => Result,
): (state: Tables, input: Output, tx: Transaction, types?: { readonly input: Input }) => Result {
  return attachSchema("command", schema, run);
}

/**
 * Defines a query with a synchronous Standard Schema, as {@link command} defines a command.
 *
 * @returns a query for `defineMachine`. Its fourth parameter only carries the caller's type.
 * @throws OracleError TSO_INVALID_OPTION
 * @category Start here
 */
export function query<Tables, Output, Result, Input = unknown>(
  schema: InputSchema<Output> & {
    readonly "~standard": { readonly types?: { readonly input: Input } | undefined };
  },
  run: (state: Tables, input: NoInfer<Output>, context: QueryContext) => Result,
): (
  state: Tables,
  input: Output,
  context: QueryContext,
  types?: { readonly input: Input },
) => Result {
  return attachSchema("query", schema, run);
}

function attachSchema<Tables, Output, Context, Result>(
  kind: string,
  schema: InputSchema,
  run: (state: Tables, input: Output, context: Context) => Result,
): typeof run {
  if (typeof schema?.["~standard"]?.validate !== "function" || !isSynchronous(run)) {
    throw invalidOption(`${kind} takes a Standard Schema, and then a synchronous function`);
  }
  // One function can be used with several schemas.
  const wrapped: typeof run = (state, input, context) => run(state, input, context);
  ownSchemas.set(wrapped, schema);
  return wrapped;
}
