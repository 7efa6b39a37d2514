/** A client's queries. A query changes nothing, so it is repeated on any node until its deadline. */

import { Aborts } from "../../base/aborts.ts";
import { OracleError } from "../../base/errors.ts";
import { withResolvers } from "../../base/resolvers.ts";
import { runDetached } from "../../context.ts";
import type { QueryRequest } from "../../gen/tsoracle/app/v1/app.ts";
import type { ClientTimers } from "../../timers.ts";
import type { CallLimits } from "../limits.ts";
import { type Nodes, readOutcome } from "./nodes.ts";

const QUERIES_MAX = 8_192;

interface Waiting {
  readonly resolve: (value: unknown) => void;
  readonly reject: (reason: unknown) => void;
}

export class RemoteQueries {
  readonly #nodes: Nodes;
  readonly #timers: ClientTimers;
  readonly #aborts = new Aborts();
  readonly #waiting = new Set<Waiting>();

  constructor(nodes: Nodes, timers: ClientTimers) {
    this.#nodes = nodes;
    this.#timers = timers;
  }

  get size(): number {
    return this.#waiting.size;
  }

  async run(request: QueryRequest, { deadlineMs, signal }: CallLimits): Promise<unknown> {
    if (this.size === QUERIES_MAX) {
      throw new OracleError(
        "TSO_OVERLOADED",
        `${this.size} queries are waiting, which is the limit`,
      );
    }
    const waiting = withResolvers<unknown>();
    const stopTimer = this.#timers.afterKeepingAlive(deadlineMs, () => {
      const detail = `no node answered ${request.query} within ${deadlineMs} ms (${this.#nodes.lastProblem})`;
      waiting.reject(new OracleError("TSO_NO_LEADER", detail));
    });
    const forgetSignal = signal && this.#aborts.on(signal, () => waiting.reject(signal.reason));
    this.#waiting.add(waiting);
    runDetached(() => this.#repeat(request, waiting)).catch(waiting.reject);
    try {
      return await waiting.promise;
    } finally {
      this.#waiting.delete(waiting);
      stopTimer();
      forgetSignal?.();
    }
  }

  fail(error: OracleError): void {
    for (const { reject } of this.#waiting) reject(error);
  }

  async #repeat(request: QueryRequest, waiting: Waiting): Promise<void> {
    for (let failures = 1; this.#waiting.has(waiting); failures++) {
      const exchanged = await this.#nodes.exchange("query", () => request);
      if (exchanged.status === "refused") throw exchanged.error;
      if (exchanged.status === "answered") {
        const outcome = readOutcome(exchanged.response.outcome);
        if (outcome.status === "failed") throw outcome.error;
        return waiting.resolve(outcome.value);
      }
      await this.#nodes.backOff(failures);
    }
  }
}
