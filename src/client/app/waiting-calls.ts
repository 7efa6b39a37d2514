/** The calls to one machine that have no result yet, with their serials, deadlines and signals. */
import { Aborts } from "../../lib/base/aborts.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { Call } from "../../machine/entries.ts";
import { claimOf, describeCalled } from "../../machine/features.ts";
import type { CallLimits } from "../limits.ts";
import { adviseOnRepeat } from "./claims.ts";

export interface CallMeter {
  countCall(ms: number): void;
  countFailure(ms: number, error: unknown): void;
}

export interface WaitingCall extends Call {
  serial: number;
  readonly deadlineMs: number;
  readonly beganAt: number;
  readonly meter: CallMeter | undefined;
  readonly resolve: (value: unknown) => void;
  readonly reject: (reason: unknown) => void;
  forgetSignal: (() => void) | undefined;
}

export interface WaitingCallsParts {
  readonly machine: string;
  readonly timers: Pick<PeerTimers, "now" | "after">;
  /** Whether a copy of the call has left this process, and may take effect. */
  readonly isSent: (call: WaitingCall) => boolean;
  /** Returns why a call has no result at its deadline, and its error if it was not sent. */
  readonly explainDelay: (call: WaitingCall) => { readonly why: string; readonly unsent: unknown };
  readonly onRemoved?: () => void;
  /** Called periodically while calls are waiting. */
  readonly onTick?: (now: number) => void;
}

/** The most calls that may wait, and the most bytes that their inputs may have together. */
export interface WaitingBound {
  readonly calls: number;
  readonly bytes: number;
}

const WAITING_MAX: WaitingBound = { calls: 16_384, bytes: 64 * 1024 * 1024 };
/** The interval at which deadlines are checked, in ms. */
const TICK_MS = 50;
/** With one more input, a batch still fits into the 1 MiB command of a channel. */
export const BATCH_BYTES = 512 * 1024;

export class WaitingCalls {
  readonly #parts: WaitingCallsParts;
  readonly #aborts = new Aborts();
  /** By ascending serial. */
  readonly #calls = new Map<number, WaitingCall>();
  #bytes = 0;
  #lastSerial = 0;
  #isTicking = false;

  constructor(parts: WaitingCallsParts) {
    this.#parts = parts;
  }

  get size(): number {
    return this.#calls.size;
  }

  get lastSerial(): number {
    return this.#lastSerial;
  }

  get(serial: number): WaitingCall | undefined {
    return this.#calls.get(serial);
  }

  /** In call order. */
  values(): IterableIterator<WaitingCall> {
    return this.#calls.values();
  }

  /**
   * The serial is assigned before this returns, so calls take effect in call order.
   * @throws OracleError TSO_OVERLOADED
   */
  add(
    { command, input }: Omit<Call, "serial">,
    { deadlineMs, signal }: CallLimits,
    meter?: CallMeter,
    max: WaitingBound = WAITING_MAX,
  ): Promise<unknown> {
    if (this.size >= max.calls || this.#bytes + input.length > max.bytes) {
      throw new OracleError(
        "TSO_OVERLOADED",
        `${this.size} calls with ${this.#bytes} bytes are waiting for machine ${this.#parts.machine}; the limits are ${max.calls} and ${max.bytes}`,
      );
    }
    return new Promise((resolve, reject) => {
      const serial = ++this.#lastSerial;
      const forgetSignal =
        signal &&
        this.#aborts.on(signal, () => this.abandon(call, signal.reason, "it was aborted"));
      const call = {
        serial,
        command,
        input,
        deadlineMs,
        beganAt: this.#parts.timers.now(),
        meter,
        resolve,
        reject,
        forgetSignal,
      };
      this.#calls.set(serial, call);
      this.#bytes += input.length;
      this.#startTicking();
    });
  }

  /** Gives a call that has never been sent the next serial, so that it follows all others. */
  postpone(call: WaitingCall): void {
    this.#calls.delete(call.serial);
    call.serial = ++this.#lastSerial;
    this.#calls.set(call.serial, call);
  }

  resolve(call: WaitingCall, value: unknown, now: number): void {
    this.#remove(call);
    call.meter?.countCall(now - call.beganAt);
    call.resolve(value);
  }

  reject(call: WaitingCall, error: unknown): void {
    this.#remove(call);
    call.meter?.countFailure(this.#parts.timers.now() - call.beganAt, error);
    call.reject(error);
  }

  /** @param unsent the error if no copy of the call can take effect */
  abandon(call: WaitingCall, unsent: unknown, why: string): void {
    if (this.#parts.isSent(call)) {
      const detail = describeUnknownOutcome(call.command, why);
      this.reject(call, new OracleError("TSO_OUTCOME_UNKNOWN", detail, { cause: unsent }));
    } else {
      this.reject(call, unsent);
    }
  }

  /** Rejects all calls. */
  fail(error: OracleError): void {
    for (const call of this.#calls.values()) this.abandon(call, error, error.detail);
  }

  #startTicking(): void {
    if (this.#isTicking || this.size === 0) return;
    this.#isTicking = true;
    this.#parts.timers.after(TICK_MS, () => {
      this.#isTicking = false;
      this.#tick();
      this.#startTicking();
    });
  }

  #tick(): void {
    const now = this.#parts.timers.now();
    for (const call of this.#calls.values()) {
      if (call.beganAt + call.deadlineMs > now) continue;
      const { unsent, why } = this.#parts.explainDelay(call);
      this.abandon(call, unsent, why);
    }
    this.#parts.onTick?.(now);
  }

  #remove(call: WaitingCall): void {
    this.#calls.delete(call.serial);
    this.#bytes -= call.input.length;
    call.forgetSignal?.();
    this.#parts.onRemoved?.();
  }
}

function describeUnknownOutcome(called: string, why: string): string {
  const detail = `${describeCalled(called)} may take effect: ${why}`;
  // A built-in command takes no claim.
  if (called.startsWith("#")) return detail;
  return `${detail}. ${adviseOnRepeat(claimOf(called) !== undefined)}`;
}
