/** Describes a node on a host's log in the form that a server reports. */
import { messageOf } from "../../lib/base/errors.ts";
import { formatHostLogId } from "../../lib/base/host-log-id.ts";
import type { Leadership } from "../../log.ts";
import type { LogStatus } from "../../log-status.ts";
import type { Context } from "./context.ts";

/** @param duplicate the problem of a leader that has this node's ID */
export function describeNode(
  context: Context,
  leadership: Leadership,
  duplicate: string | undefined,
): LogStatus {
  const { options, replica, failures, isStopped, stopping } = context;
  const { position, generation, leader } = replica.progress;
  // The status subtracts these numbers to find a node's lag, which gaps would exaggerate.
  const through = options.backend.isConsecutive === true ? position : undefined;
  const role = leadership.role === "leader" ? "leader" : "follower";
  const problems = [duplicate ?? [], ...failures.list()].flat();
  return {
    node: options.node,
    clusterId: formatHostLogId(generation),
    role: isStopped ? "stopped" : role,
    ballot: undefined,
    epoch: role === "leader" && !isStopped ? replica.epoch : undefined,
    leader: leadership.role === "unknown" || isStopped ? undefined : leader?.node,
    last: position,
    durableThrough: through,
    decidedThrough: through,
    appliedThrough: through,
    compactedThrough: undefined,
    diskRoom: "enough",
    members: [],
    peers: [],
    problems: isStopped ? [] : problems,
    work: [],
    lastFault: isStopped ? messageOf(stopping.signal.reason) : undefined,
    channels: options.machine.channels,
  };
}
