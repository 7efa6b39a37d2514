import type { Serving } from "../requests/serving.ts";
import { HANGING_WRITE_MS, reaches, storeWarning } from "./diagnosis.ts";
import type { NodeHealth } from "./health.ts";
import type { ServerReadings } from "./readings.ts";
import { CATCHING_UP } from "./sync-diagnosis.ts";

export type ReadinessReadings = Pick<
  ServerReadings,
  "serving" | "role" | "epoch" | "leaderEndpoint" | "oldestCommitMs" | "disk" | "log" | "storeError"
>;

export interface Readiness {
  readonly isReady: boolean;
  /** A human-readable explanation for operators. */
  readonly reason: string;
}

/**
 * Decides whether clients can use this node. A node is ready if it is serving or knows the leader,
 * and its disk or store is working. An application must also have caught up. Both `/readyz` and
 * `grpc.health.v1` use this rule.
 */
export function readinessOf(readings: ReadinessReadings): Readiness {
  const oracle = checkOracle(readings);
  return oracle.isReady && readings.log?.application?.isReady === false
    ? { isReady: false, reason: CATCHING_UP }
    : oracle;
}

function checkOracle({
  serving,
  role,
  epoch,
  leaderEndpoint,
  oldestCommitMs,
  disk,
  log,
  storeError,
}: ReadinessReadings): Readiness {
  if (storeError !== undefined) {
    return { isReady: false, reason: storeWarning("this server", storeError).problem };
  }
  const writingMs = Math.max(oldestCommitMs, disk?.writingForMs ?? 0);
  if (writingMs > HANGING_WRITE_MS) {
    return {
      isReady: false,
      reason: `a write has been in progress for ${Math.floor(writingMs / 1_000)} s; the limit is ${HANGING_WRITE_MS / 1_000} s`,
    };
  }
  if (serving) return { isReady: true, reason: "this node is serving" };
  const problem = findMembershipProblem(log);
  if (problem !== undefined) return { isReady: false, reason: problem };
  if (log?.leader !== undefined && !reaches(log, log.leader)) {
    return {
      isReady: false,
      reason: `no leader is known since node ${log.leader} became unreachable`,
    };
  }
  if (leaderEndpoint !== undefined) {
    return { isReady: true, reason: `the leader is at ${leaderEndpoint}` };
  }
  // An embedding application may not know the addresses of the other nodes.
  if (role === "follower" && epoch !== undefined) {
    return { isReady: true, reason: "another node is the leader" };
  }
  return {
    isReady: false,
    reason: role === "leader" ? "this node is taking over" : "no leader is known",
  };
}

/**
 * A node that restarted without its disk has no vote, so its cluster is one voter short. It must
 * not report ready, or an orchestrator would consider it safe to stop another node.
 */
function findMembershipProblem(log: ServerReadings["log"]): string | undefined {
  if (log === undefined || log.members.length === 0) return undefined;
  const self = log.members.find(({ id }) => id === log.node);
  if (self === undefined) {
    return "this node is not a member of its cluster, or has not yet learned that it is";
  }
  const lost = log.members.find(
    ({ role, address }) => role === "voter" && address === self.address,
  );
  return self.role === "voter" || lost === undefined
    ? undefined
    : `node ${lost.id} lost its disk at this address: run \`tsoracle admin replace ${lost.id} ${self.id}\``;
}

/** Computes a server's health from memory, because health checks may be frequent. */
export function nodeHealth(serving: Serving): NodeHealth {
  const { state } = serving;
  const isServing = state.type === "serving";
  try {
    const { isReady } = readinessOf({
      serving: isServing,
      role: isServing ? "leader" : state.role,
      epoch: isServing ? state.epoch : state.hint.epoch,
      leaderEndpoint: isServing ? undefined : state.hint.endpoint,
      oldestCommitMs: serving.oldestCommitMs,
      disk: serving.disk,
      log: serving.log,
      storeError: serving.storeError,
    });
    return { isReady, isServing };
  } catch (error) {
    serving.reportBug(error); // the application's `logStatus` may throw
    return { isReady: false, isServing };
  }
}
