import type { Serving } from "../requests/serving.ts";
import { HANGING_WRITE_MS, reaches } from "./diagnosis.ts";
import type { NodeHealth } from "./health.ts";
import type { ServerReadings } from "./readings.ts";

export type ReadinessReadings = Pick<
  ServerReadings,
  "serving" | "role" | "epoch" | "leaderEndpoint" | "oldestCommitMs" | "disk" | "log"
>;

export interface Readiness {
  readonly isReady: boolean;
  /** A sentence for an operator. */
  readonly reason: string;
}

/**
 * Whether clients can use this node: it answers, or knows who does, and its disk works. The one
 * rule for `/readyz` and for `grpc.health.v1`.
 */
export function readinessOf({
  serving,
  role,
  epoch,
  leaderEndpoint,
  oldestCommitMs,
  disk,
  log,
}: ReadinessReadings): Readiness {
  const writingMs = Math.max(oldestCommitMs, disk?.writingForMs ?? 0);
  if (writingMs > HANGING_WRITE_MS)
    return {
      isReady: false,
      reason: `a write has been under way for ${Math.floor(writingMs / 1_000)} s; the limit is ${HANGING_WRITE_MS / 1_000} s`,
    };
  if (serving) return { isReady: true, reason: "this node serves" };
  const misplaced = misplacement(log);
  if (misplaced !== undefined) return { isReady: false, reason: misplaced };
  if (log?.leader !== undefined && !reaches(log, log.leader))
    return { isReady: false, reason: `no leader is known since node ${log.leader} was lost` };
  if (leaderEndpoint !== undefined)
    return { isReady: true, reason: `the leader is at ${leaderEndpoint}` };
  // an embedder may not know the addresses of the other nodes
  if (role === "follower" && epoch !== undefined)
    return { isReady: true, reason: "another node leads" };
  return {
    isReady: false,
    reason: role === "leader" ? "this node is taking over" : "no node is known to lead",
  };
}

/**
 * A node that came back without its disk has no vote, and its cluster lacks one. Platforms must not
 * take it for a node that makes up for another: they would stop one more.
 */
function misplacement(log: ServerReadings["log"]): string | undefined {
  if (log === undefined || log.members.length === 0) return undefined;
  const self = log.members.find(({ id }) => id === log.node);
  if (self === undefined)
    return "this node is no member of its cluster, or has not learned yet that it is one";
  const lost = log.members.find(
    ({ role, address }) => role === "voter" && address === self.address,
  );
  return self.role === "voter" || lost === undefined
    ? undefined
    : `the disk of node ${lost.id} was lost here: run \`tsoracle admin replace ${lost.id} ${self.id}\``;
}

/** The same for a server, from memory: health checks may come often. */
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
    });
    return { isReady, isServing };
  } catch (error) {
    serving.reportBug(error); // `logStatus` is the host's, and may throw
    return { isReady: false, isServing };
  }
}
