/** Runs the named queries of one machine, as linearizable reads of this node's state. */
import { type ErrorCode, OracleError } from "../../base/errors.ts";
import type { CallLimits } from "../../client/limits.ts";
import type { RunQuery } from "../../machine/definition.ts";
import { decodeValue, encodeValue } from "../../machine/encoding/values.ts";
import { checkSynchronous, describeThrown, refuse } from "../../machine/transaction.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import { markRaisedIn } from "./concealment.ts";
import { encodeInput, SchemaPromised } from "./inputs.ts";
import type { Reads } from "./reads.ts";

/**
 * The errors of a query that reach its caller unchanged. An invalid argument, such as a damaged
 * page token, usually comes from the caller's input.
 */
const PASSED_ON: readonly ErrorCode[] = [
  "TSO_COMMAND_REFUSED",
  "TSO_INVALID_ARGUMENT",
  "TSO_NOT_ACTIVE",
];

export class Queries {
  readonly #machine: DefinedMachine;
  readonly #reads: Reads;

  constructor(machine: DefinedMachine, reads: Reads) {
    this.#machine = machine;
    this.#reads = reads;
  }

  /**
   * Runs a query. The result is encoded for a local caller too, so that a query works alike
   * everywhere.
   */
  async run(...args: Parameters<Queries["runEncoded"]>): Promise<unknown> {
    return decodeValue(await this.runEncoded(...args));
  }

  /**
   * @throws OracleError TSO_COMMAND_REFUSED, TSO_COMMAND_FAILED, TSO_INVALID_ARGUMENT, or as a read
   */
  async runEncoded(
    name: string,
    given: unknown,
    user: string | undefined,
    limits: CallLimits,
  ): Promise<Uint8Array> {
    let input: Uint8Array;
    try {
      input = encodeInput(this.#machine.definition, name, given);
    } catch (error) {
      if (error instanceof SchemaPromised) return error.rejectWithCause();
      throw error;
    }
    const evaluate = () => this.#evaluate(name, input, user);
    return this.#reads.until(evaluate, () => true, limits);
  }

  #evaluate(name: string, input: Uint8Array, user: string | undefined): Uint8Array {
    const run = this.#machine.definition.queries[name] as RunQuery;
    const { tables, scope } = this.#machine.openTables();
    let hasReturned = false;
    try {
      const returned = run(tables, decodeValue(input), { user, refuse });
      hasReturned = true;
      checkSynchronous(`query ${name}`, returned);
      const result = encodeValue(`the result of ${name}`, returned);
      scope.checkIntact();
      return result;
    } catch (error) {
      if (!hasReturned && error instanceof OracleError && PASSED_ON.includes(error.code)) {
        throw markRaisedIn(name, error);
      }
      const detail = `query ${name} failed: ${describeThrown(error)}`;
      throw markRaisedIn(name, new OracleError("TSO_COMMAND_FAILED", detail, { cause: error }));
    } finally {
      scope.close();
    }
  }
}
