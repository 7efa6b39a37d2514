/** Lets the holders and waiters of a closing client give up their leases before it disconnects. */

import type { OracleError } from "../lib/base/errors.ts";
import { type ClientTimers, waitWith } from "../lib/platform/timers.ts";

/** How long closing waits, in ms. A holder's function may itself be waiting for `close()`. */
const CLOSE_MS = 2_000;

export class LeaseShutdown {
  readonly #timers: ClientTimers;
  readonly #closing = new AbortController();
  readonly #users = new Set<() => void>();
  #onIdle: (() => void) | undefined;

  constructor(timers: ClientTimers) {
    this.#timers = timers;
  }

  /** Aborted with TSO_CLOSED when the client starts to close. */
  get signal(): AbortSignal {
    return this.#closing.signal;
  }

  /** Keeps the client connected until the returned function is called for the first time. */
  retain(): () => void {
    const leave = (): void => {
      if (this.#users.delete(leave) && this.#users.size === 0) this.#onIdle?.();
    };
    this.#users.add(leave);
    return leave;
  }

  begin(error: OracleError): void {
    this.#closing.abort(error);
  }

  /** Calls `disconnect` once nothing retains the client, and waits up to `CLOSE_MS` for that. */
  async finish(disconnect: () => void): Promise<void> {
    if (this.#users.size === 0) return disconnect();
    const idle = new AbortController();
    this.#onIdle = () => {
      this.#onIdle = undefined;
      disconnect();
      idle.abort();
    };
    await waitWith((ms, run) => this.#timers.afterKeepingAlive(ms, run), CLOSE_MS, idle.signal);
  }
}
