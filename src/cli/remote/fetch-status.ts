/** Asks one node for its status. */
import { statusName } from "../../grpc/core/status.ts";
import type { ClientSecurity } from "../../net/tls.ts";
import { formatDuration } from "../options/values.ts";
import type { NodeResponse } from "../status/health.ts";
import { NODE_METHODS, NodeCaller } from "./node-caller.ts";

/**
 * Returns at once if the node refuses the connection, else within `timeoutMs`.
 * @param signal gives the question up
 */
export async function fetchStatus(
  endpoint: string,
  tls: ClientSecurity | undefined,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<NodeResponse> {
  const deadline = performance.now() + timeoutMs;
  const unreachable = (problem: string): NodeResponse => ({
    type: "unreachable",
    endpoint,
    problem,
  });
  const node = new NodeCaller(endpoint, tls, timeoutMs);
  const giveUp = (): void => node.close();
  signal?.addEventListener("abort", giveUp);
  try {
    const connected = await node.connect();
    if (connected.type === "silent")
      return unreachable(`no connection within ${formatDuration(timeoutMs)}`);
    if (connected.type === "refused") return unreachable(node.problem);
    const reply = await node.call(NODE_METHODS.status, {}, deadline - performance.now());
    if (reply.type === "value") return { type: "responded", endpoint, status: reply.value };
    if (reply.type === "status") return unreachable(`${reply.details} (${statusName(reply.code)})`);
    return unreachable(
      reply.isTimeout ? `no answer within ${formatDuration(timeoutMs)}` : reply.reason,
    );
  } finally {
    signal?.removeEventListener("abort", giveUp);
    node.close();
  }
}
