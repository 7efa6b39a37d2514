/** Runs a store's election in the background, and reports the leadership and the store's health. */
import { isDeepStrictEqual } from "node:util";
import { messageOf, OracleError } from "../../../lib/base/errors.ts";
import { Watched } from "../../../lib/base/watched.ts";
import type { ServedLeadership } from "../../../oracle/driver.ts";
import { UnmarkedRollback } from "./history.ts";

export interface ElectionSteps {
  readonly leaseMs: number;
  /**
   * Determines who leads, and campaigns if no server does.
   * @throws OracleError, which ends the election. After any other error it continues.
   */
  step(): Promise<ServedLeadership>;
  /** Waits until the next step is due, or the subscription has ended. */
  wait(): Promise<unknown>;
  /**
   * Called when no step has succeeded for the length of the lease, with the last step's error.
   * Returns the reason to report, or `undefined` if the store is known to be merely slow.
   */
  explainSilence(failure: string | undefined): string | undefined;
  /** Called after the last step. */
  end?(): void;
}

/** Yields the current leadership and then its changes, until `signal` is aborted. */
export function runElection(
  steps: ElectionSteps,
  signal: AbortSignal,
): AsyncIterable<ServedLeadership> {
  const state = new Watched<ServedLeadership>({ role: "unknown" });
  repeat(steps, state, signal).catch((error: Error) => state.end(error));
  return state.values(signal);
}

export function unavailable(detail: string): ServedLeadership {
  return { role: "unknown", reason: "store-unavailable", detail };
}

async function repeat(
  steps: ElectionSteps,
  state: Watched<ServedLeadership>,
  signal: AbortSignal,
): Promise<void> {
  const report = (event: ServedLeadership): void => {
    if (!isDeepStrictEqual(event, state.value)) state.set(event);
  };
  let failure: string | undefined;
  let isSilent = false;
  // A step can take longer than the lease, after which another server may be leading.
  const onSilence = (): void => {
    isSilent = true;
    const reason = steps.explainSilence(failure);
    if (reason !== undefined) report(unavailable(reason));
  };
  let silence = setInterval(onSilence, steps.leaseMs);
  try {
    while (!signal.aborted) {
      try {
        report(await steps.step());
        failure = undefined;
        isSilent = false;
        clearInterval(silence);
        silence = setInterval(onSilence, steps.leaseMs);
      } catch (error) {
        if (error instanceof OracleError) throw error;
        failure = messageOf(error);
        // A known role outlasts a short outage, which may affect the other servers too.
        if (isSilent || state.value.role === "unknown" || error instanceof UnmarkedRollback) {
          report(unavailable(failure));
        }
      }
      await steps.wait();
    }
  } finally {
    clearInterval(silence);
    steps.end?.();
  }
}
