/** Samples a server every few seconds, so that the status page can show the last hour. */

import { DURATION_BOUNDS_S } from "../../lib/base/measures.ts";
import type { Finding } from "../findings/finding.ts";
import { concealExceptions } from "../rpc/concealed-status.ts";
import type { ServerReadings } from "../rpc/readings.ts";
import { StatusHistory } from "./history.ts";
import { findMeasuredProblems } from "./measured-findings.ts";
import { ProcessWatch } from "./process-readings.ts";
import { type Status, statusOf } from "./status.ts";

export interface StatusWatchOptions {
  /** An `OracleServer`. */
  readonly server: {
    readings(): ServerReadings;
    states(options: { readonly signal: AbortSignal }): AsyncIterable<unknown>;
  };
  /** Returns the number of log lines dropped so far. @defaultValue always 0 */
  readonly logLinesDropped?: (() => number) | undefined;
}

const EVERY_MS = 2_000;

/** Its timer does not keep the process alive. */
export class StatusWatch {
  readonly #server: StatusWatchOptions["server"];
  readonly #processWatch: ProcessWatch;
  readonly #history = new StatusHistory();
  readonly #closed = new AbortController();
  readonly #timer: NodeJS.Timeout;
  #claims: ServerReadings["claims"];
  #process: ReturnType<ProcessWatch["read"]>;

  constructor({ server, logLinesDropped }: StatusWatchOptions) {
    this.#server = server;
    this.#processWatch = new ProcessWatch({ logLinesDropped });
    this.#process = this.#record();
    this.#timer = setInterval(() => {
      this.#process = this.#record();
    }, EVERY_MS).unref();
    void this.#followLeaders();
  }

  /** Returns the content of `/status.json`. */
  status(): Status {
    return statusOf({
      server: concealExceptions(this.#server.readings()),
      process: this.#process,
      history: this.#history,
      nowMs: now(),
    });
  }

  /** Returns the findings that follow from the samples. */
  listFindings(): readonly Finding[] {
    const history = this.#history;
    return findMeasuredProblems({
      claims: this.#claims,
      process: this.#process,
      flushes: history.latency("flushes", { bounds: DURATION_BOUNDS_S }),
      lateMs: history.lateMs,
      connectionsRefused: history.lost("connectionsRefused"),
      logLinesDropped: history.lost("logLinesDropped"),
      sessionsEvicted: history.lost("sessionsEvicted"),
    });
  }

  /** Safe to call twice. */
  close(): void {
    clearInterval(this.#timer);
    this.#processWatch.close();
    this.#closed.abort();
  }

  #record(): ReturnType<ProcessWatch["read"]> {
    const process = this.#processWatch.read();
    const server = this.#readings();
    if (server !== undefined) this.#history.record({ server, process }, now());
    this.#claims = server?.claims;
    return process;
  }

  /** Records leader changes as they happen, because polling could miss a short leadership. */
  async #followLeaders(): Promise<void> {
    for await (const _ of this.#server.states({ signal: this.#closed.signal })) {
      const server = this.#readings();
      if (server !== undefined) this.#history.recordLeader(server, now());
    }
  }

  /**
   * Returns `undefined` if the application's `logStatus` throws, as there is no caller to notify.
   */
  #readings(): ServerReadings | undefined {
    try {
      return this.#server.readings();
    } catch {
      return undefined;
    }
  }
}

/** Returns ms since the Unix epoch. Unlike the system clock, it never goes backwards. */
function now(): number {
  return performance.timeOrigin + performance.now();
}
