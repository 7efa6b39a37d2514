/** The moments at which a fault or a request can strike a node. */
import type { Actions } from "../../../../src/paxos/turn/actions.ts";
import type { MessageType } from "./network.ts";

/** After these, a node is least prepared for a request or an old message. */
export const TRANSITIONS = [
  "starts",
  "becomes a candidate",
  "becomes a leader",
  "becomes a follower",
  "raises its promise",
  "stores a configuration",
  "activates a configuration",
  "truncates its log",
  "receives a snapshot",
  "switches to a snapshot",
  "sends sync-request",
] as const;

export type Moment =
  (typeof TRANSITIONS)[number] | "takes a snapshot" | "reads its log" | `sends ${MessageType}`;

/** The moments that a turn's actions show. */
export function listMoments({
  sends,
  events,
  write,
  capture,
  installed,
  load,
  serve,
}: Actions): Moment[] {
  const moments: Moment[] = [];
  for (const { message } of sends) {
    if (!("readSeq" in message)) moments.push(`sends ${message.type}`);
  }
  for (const event of events) if (event.type === "role") moments.push(`becomes a ${event.role}`);
  for (const op of write?.ops ?? []) {
    if (op.type === "truncate") moments.push("truncates its log");
    else if (op.type === "install") moments.push("receives a snapshot");
    else if (op.entries.at(-1)?.kind === "config") moments.push("stores a configuration");
  }
  if (capture !== undefined) moments.push("takes a snapshot");
  if (installed !== undefined) moments.push("switches to a snapshot");
  if (load !== undefined || serve.length > 0) moments.push("reads its log");
  return moments;
}
