/** Reads a server every few seconds, so that the status page knows of the last hour. */
import type { ServerReadings } from "../server/rpc/readings.ts";
import { History } from "./history.ts";
import { ProcessWatch } from "./process-readings.ts";
import { type Status, statusOf } from "./status.ts";

export interface StatusWatchOptions {
  /** An `OracleServer`. */
  readonly server: {
    readings(): ServerReadings;
    states(options: { readonly signal: AbortSignal }): AsyncIterable<unknown>;
  };
  /** How many lines of the log were dropped so far. @defaultValue none ever are */
  readonly logLinesDropped?: (() => number) | undefined;
}

const EVERY_MS = 2_000;

/** It does not keep the process running. */
export class StatusWatch {
  readonly #server: StatusWatchOptions["server"];
  readonly #processWatch: ProcessWatch;
  readonly #history = new History();
  readonly #closed = new AbortController();
  readonly #timer: NodeJS.Timeout;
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

  /** What `/status.json` answers. */
  status(): Status {
    return statusOf({
      server: this.#server.readings(),
      process: this.#process,
      history: this.#history,
      nowMs: now(),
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
    return process;
  }

  /** A change of leader can be over before the timer comes round. */
  async #followLeaders(): Promise<void> {
    for await (const _ of this.#server.states({ signal: this.#closed.signal })) {
      const server = this.#readings();
      if (server !== undefined) this.#history.recordLeader(server, now());
    }
  }

  /** `undefined` where the host's `logStatus` throws: no caller waits here who could be told. */
  #readings(): ServerReadings | undefined {
    try {
      return this.#server.readings();
    } catch {
      return undefined;
    }
  }
}

/** ms since 1970. It never goes back, as the system's clock may. */
function now(): number {
  return performance.timeOrigin + performance.now();
}
