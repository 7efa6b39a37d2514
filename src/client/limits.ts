import { integerArgument } from "../base/options.ts";
import type { OptionNames } from "../unknown-options.ts";
import { HOUR_MS } from "./options.ts";

/** Options of every call. */
export interface CallOptions {
  /**
   * How long the call may take, all its attempts together, ms, 1 to 3600000.
   * @defaultValue `deadlineMs` of the client
   */
  readonly deadlineMs?: number | undefined;
  /** Ends the call when it is aborted, with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export const CALL_OPTIONS: OptionNames<CallOptions> = { deadlineMs: true, signal: true };

export interface CallLimits {
  readonly deadlineMs: number;
  /** What the caller gave it, for errors, where a part of that is over. */
  readonly givenMs?: number | undefined;
  readonly signal: AbortSignal | undefined;
}

/** What remains of `limits` with `leftMs` to go. */
export function limitsLeft(
  { signal, deadlineMs, givenMs = deadlineMs }: CallLimits,
  leftMs: number,
): CallLimits {
  return { deadlineMs: Math.max(1, Math.round(leftMs)), givenMs, signal };
}

/**
 * Fills in defaults.
 * @throws OracleError TSO_INVALID_ARGUMENT where `deadlineMs` is out of range.
 * @throws the signal's reason where the signal is aborted already.
 */
export function callLimits(options: CallOptions | undefined, defaults: CallLimits): CallLimits {
  if (options === undefined) return defaults;
  options.signal?.throwIfAborted();
  return {
    deadlineMs: integerArgument("deadlineMs", options.deadlineMs ?? defaults.deadlineMs, {
      from: 1,
      through: HOUR_MS,
    }),
    signal: options.signal,
  };
}
