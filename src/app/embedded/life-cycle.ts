/** The phases of an embedded application: which work it accepts, and how it closes or fails. */
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import type { Timers } from "../../lib/platform/timers.ts";
import { DEFAULT_DEADLINE_MS } from "../node/options.ts";
import type { EmbeddedLog } from "./options.ts";

/** The application refuses work with `error`. */
type Phase =
  | { readonly status: "running" }
  | { readonly status: "draining" | "stopped"; readonly error: OracleError };

interface Closable {
  close(): unknown;
}

/** The longest wait for the work in flight, which may include an election. */
const DRAIN_MS = DEFAULT_DEADLINE_MS;
const POLL_MS = 10;

export class EmbeddedLifeCycle {
  /** Settles once every part is closed, and rejects after a failure. */
  readonly done: Promise<void>;
  readonly #timers: Timers;
  readonly #done = Promise.withResolvers<void>();
  readonly #stopped = new AbortController();
  /** The log is among the parts, because an open log would keep leading without serving. */
  readonly #parts: Closable[];
  #phase: Phase = { status: "running" };
  #failure: { readonly cause: unknown } | undefined;

  constructor(log: EmbeddedLog, timers: Timers) {
    this.#parts = [log];
    this.#timers = timers;
    this.done = this.#done.promise;
    log.done?.then(
      () => this.onClosed("log"),
      (cause: unknown) => {
        // The server may have stopped first, but the log's error has the cause.
        this.#failure = { cause };
        this.fail(cause);
      },
    );
    this.done.catch(() => undefined); // The failure is logged, and later calls report it.
  }

  /** A signal that is aborted, with TSO_CLOSED, once no call can be made any more. */
  get stopped(): AbortSignal {
    return this.#stopped.signal;
  }

  get isDraining(): boolean {
    return this.#phase.status === "draining";
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  /** Throws once the application has begun to close. */
  checkRunning(): void {
    if (this.#phase.status !== "running") throw this.#phase.error;
  }

  /** Takes a part over. Parts are closed in reverse order. It throws if the application has stopped. */
  async own(part: Closable): Promise<void> {
    if (this.stopped.aborted) await part.close();
    else this.#parts.unshift(part);
    this.stopped.throwIfAborted();
  }

  /** Refuses new work with `error`, and stops once `isIdle` holds or the time is up. */
  async close(error: OracleError, isIdle: () => boolean): Promise<void> {
    if (this.#phase.status === "running") {
      this.#phase = { status: "draining", error };
      const endsAt = this.#timers.now() + DRAIN_MS;
      while (!this.stopped.aborted && !isIdle() && this.#timers.now() < endsAt) {
        await this.#timers.wait(POLL_MS, this.stopped);
      }
      this.#stop(error);
    }
    await this.done.catch(() => undefined);
  }

  /** Stops the application, because the user has closed one of its parts directly. */
  onClosed(part: "log" | "server"): void {
    this.#stop(new OracleError("TSO_CLOSED", `the application's ${part} was closed`));
  }

  /** Stops the application after a failure, without waiting for any work. */
  readonly fail = (cause: unknown): void => {
    if (this.#phase.status === "stopped") return;
    this.#failure = { cause };
    const detail = `the application has stopped: ${messageOf(cause)}`;
    this.#stop(new OracleError("TSO_CLOSED", detail, { cause }));
  };

  #stop(error: OracleError): void {
    if (this.#phase.status === "stopped") return;
    this.#phase = { status: "stopped", error };
    this.#stopped.abort(error);
    void this.#closeParts();
  }

  async #closeParts(): Promise<void> {
    for (const part of this.#parts) {
      try {
        await part.close();
      } catch (cause) {
        this.#failure ??= { cause };
      }
    }
    if (this.#failure === undefined) this.#done.resolve();
    else this.#done.reject(this.#failure.cause);
  }
}
