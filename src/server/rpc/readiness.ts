import { readinessOf } from "../findings/readiness.ts";
import type { Serving } from "../requests/serving.ts";
import type { NodeHealth } from "./health.ts";

/** Computes a server's health from memory, because health checks may be frequent. */
export function nodeHealth(serving: Serving): NodeHealth {
  const { state } = serving;
  const isServing = state.type === "serving";
  try {
    const { log } = serving;
    const { isReady } = readinessOf({
      serving: isServing,
      role: isServing ? "leader" : state.role,
      epoch: isServing ? state.epoch : state.hint.epoch,
      leaderEndpoint: isServing ? undefined : state.hint.endpoint,
      oldestCommitMs: serving.oldestCommitMs,
      disk: serving.readDisk(log),
      log,
      storeError: serving.storeError,
    });
    return { isReady, isServing };
  } catch (error) {
    serving.reportBug(error); // the application's `logStatus` may throw
    return { isReady: false, isServing };
  }
}
