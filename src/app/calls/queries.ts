/** Runs the named queries of one machine, as linearizable reads of this node's state. */

import type { CallLimits } from "../../client/limits.ts";
import { type ErrorCode, OracleError } from "../../lib/base/errors.ts";
import { FAILURE_WORDS } from "../../lib/base/protocol-wording.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { RunQuery } from "../../machine/definition.ts";
import { decodeValue, encodeValue } from "../../machine/encoding/values.ts";
import { NotReady } from "../../machine/tables/indexes.ts";
import { checkSynchronous, describeThrown, refuse } from "../../machine/transaction.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import { markRaisedIn } from "./concealment.ts";
import { encodeInput, rethrowWithCause } from "./inputs.ts";
import type { Reads } from "./reads.ts";
import type { RemoteRequest, RequestCode } from "./request-code.ts";

/**
 * The errors of a query that reach its caller unchanged. An invalid argument, such as a damaged
 * page token, usually comes from the caller's input.
 */
const PASSED_ON: readonly ErrorCode[] = [
  "TSO_COMMAND_REFUSED",
  "TSO_INVALID_ARGUMENT",
  "TSO_NOT_ACTIVE",
];

export interface RemoteQuery {
  readonly name: string;
  readonly input: unknown;
  readonly user: string | undefined;
}

export interface QueriesParts {
  readonly reads: Reads;
  readonly requestCode: RequestCode;
  readonly timers: PeerTimers;
}

export class Queries {
  readonly #machine: DefinedMachine;
  readonly #parts: QueriesParts;

  constructor(machine: DefinedMachine, parts: QueriesParts) {
    this.#machine = machine;
    this.#parts = parts;
  }

  /**
   * Runs a query for this process. Like the callback of a read, it sees its caller's async context,
   * in which it could not be stopped safely. The result is encoded, so that a query works alike
   * everywhere.
   * @throws OracleError TSO_COMMAND_REFUSED, TSO_COMMAND_FAILED, TSO_INVALID_ARGUMENT, or as a read
   */
  async run(name: string, given: unknown, limits: CallLimits): Promise<unknown> {
    try {
      const input = encodeInput(this.#machine.definition, name, given);
      const evaluate = () => this.#evaluate(name, input, undefined);
      return decodeValue(await this.#parts.reads.until(evaluate, () => true, limits));
    } catch (error) {
      return rethrowWithCause(error);
    }
  }

  /**
   * Runs a query and its schema for another process, with a time limit. Returns the encoded result.
   * @throws OracleError as `run`
   */
  async runRemote({ name, input, user }: RemoteQuery, request: RemoteRequest): Promise<Uint8Array> {
    const { reads, requestCode } = this.#parts;
    const { definition } = this.#machine;
    let triedAt = 0;
    const run = (): Uint8Array => {
      triedAt = this.#machine.state.revision;
      return this.#evaluate(name, encodeInput(definition, name, input), user);
    };
    await reads.until(
      () => undefined,
      () => true,
      { deadlineMs: request.waitMs, signal: undefined },
    );
    for (;;) {
      try {
        return await requestCode.run({ command: name, run }, request);
      } catch (error) {
        if (!(error instanceof NotReady)) return rethrowWithCause(error);
        await this.#waitForRound(triedAt, error, request);
      }
    }
  }

  /** Waits for a round after `revision`, which may complete an index. @throws `notReady` */
  #waitForRound(revision: number, notReady: NotReady, request: RemoteRequest): Promise<void> {
    const { reads, timers } = this.#parts;
    const deadlineMs = Math.ceil(request.expiresAt - timers.now());
    if (deadlineMs <= 0) throw notReady;
    const check = (): void => {
      if (this.#machine.state.revision === revision) throw notReady;
    };
    return reads.until(check, () => true, { deadlineMs, signal: undefined });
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
      const detail = `query ${name} ${FAILURE_WORDS.failed}: ${describeThrown(error)}`;
      throw markRaisedIn(name, new OracleError("TSO_COMMAND_FAILED", detail, { cause: error }));
    } finally {
      scope.close();
    }
  }
}
