/** A client's queries. A query changes nothing, so it is repeated on any node until its deadline. */

import { Aborts } from "../../lib/base/aborts.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { QueryRequest } from "../../lib/gen/tsoracle/app/v1/app.ts";
import { runDetached } from "../../lib/platform/context.ts";
import type { ClientTimers } from "../../lib/platform/timers.ts";
import type { CallLimits } from "../limits.ts";
import { type FailedExchange, type Nodes, readOutcome } from "./nodes.ts";

const QUERIES_MAX = 8_192;

type Query = Omit<QueryRequest, "waitMs">;

interface Waiting {
  lastFailure?: FailedExchange;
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

  async run(request: Query, { deadlineMs, signal }: CallLimits): Promise<unknown> {
    if (this.size === QUERIES_MAX) {
      throw new OracleError(
        "TSO_OVERLOADED",
        `${this.size} queries are waiting, which is the limit`,
      );
    }
    const waiting = Promise.withResolvers<unknown>();
    const stopTimer = this.#timers.afterKeepingAlive(deadlineMs, () => {
      waiting.reject(this.#explainDelay(request, waiting, deadlineMs));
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

  #explainDelay({ query }: Query, { lastFailure }: Waiting, deadlineMs: number): OracleError {
    const problem = lastFailure?.problem ?? this.#nodes.lastProblem;
    // A node reports TSO_DEADLINE only after a leader has confirmed the read.
    const code = lastFailure?.code === "TSO_DEADLINE" ? "TSO_DEADLINE" : "TSO_NO_LEADER";
    return new OracleError(code, `no node answered ${query} within ${deadlineMs} ms (${problem})`);
  }

  async #repeat(request: Query, waiting: Waiting): Promise<void> {
    const beganAt = this.#timers.now();
    const create = (waitMs: number) => ({ waitMs, ...request });
    for (let failures = 1; this.#waiting.has(waiting); failures++) {
      const exchanged = await this.#nodes.exchange("query", create, this.#timers.now() - beganAt);
      if (exchanged.status === "refused") throw exchanged.error;
      if (exchanged.status === "answered") {
        const outcome = readOutcome(exchanged.response.outcome);
        if (outcome.status === "failed") throw outcome.error;
        return waiting.resolve(outcome.value);
      }
      waiting.lastFailure = exchanged;
      await this.#nodes.backOff(failures);
    }
  }
}
