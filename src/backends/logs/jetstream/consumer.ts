/** Creates the temporary consumer of one read. */
import { randomUUID } from "node:crypto";
import type { Consumer } from "@nats-io/jetstream";
import { pause, within } from "../../../lib/platform/timers.ts";
import type { Connection } from "./connection.ts";

/**
 * The start of each further attempt, in heartbeats. For minutes after a server has fallen silent,
 * JetStream can still place a consumer on it.
 */
const LATER_ATTEMPTS = [0.5, 1, 1.5];
/** The time after which the servers delete a consumer whose reader could not, in nanoseconds. */
const ABANDONED_NS = 30e9;

/** Returns the first consumer that answers. All of them are deleted when `ended` is aborted. */
export function createConsumer(
  connection: Connection,
  stream: string,
  from: number,
  ended: AbortSignal,
): Promise<Consumer> {
  return within([ended], (settled) => {
    const first = addConsumer(connection, stream, from, ended);
    const later = LATER_ATTEMPTS.map(async (heartbeats) => {
      const isNeeded = await pause(heartbeats * connection.heartbeatMs, settled);
      return isNeeded ? addConsumer(connection, stream, from, ended).catch(() => first) : first;
    });
    return Promise.race([first, ...later]);
  });
}

/** The consumer is in one server's memory, so it cannot continue after a restart or a failover. */
async function addConsumer(
  { readManager }: Connection,
  stream: string,
  from: number,
  ended: AbortSignal,
): Promise<Consumer> {
  const name = `tsoracle-${randomUUID()}`;
  ended.addEventListener("abort", () => {
    readManager.consumers.delete(stream, name).catch(() => undefined);
  });
  await readManager.consumers.add(stream, {
    name,
    deliver_policy: "by_start_sequence",
    opt_start_seq: Math.max(1, from),
    ack_policy: "none",
    num_replicas: 1,
    mem_storage: true,
    inactive_threshold: ABANDONED_NS,
  });
  return readManager.jetstream().consumers.get(stream, name);
}
