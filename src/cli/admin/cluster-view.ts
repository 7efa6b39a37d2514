/** Fetches the membership of a running cluster, preferably from its leader. */

import { setTimeout as delay } from "node:timers/promises";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { isHostLogId } from "../../lib/base/host-log-id.ts";
import {
  type LogStatus,
  LogStatus_Role,
  type StatusResponse,
} from "../../lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { CallerRefused, type ConnectionFlags, readCredentials } from "../remote/connection.ts";
import { fetchStatus, type NodeResponse } from "../remote/leader-calls.ts";
import { type NodeMachines, selectMachines } from "../status/machines.ts";

export interface MemberView {
  readonly id: number;
  readonly isVoter: boolean;
  readonly leads: boolean;
  /** The peer address and, if known, the client address, both as HOST:PORT. */
  readonly address: string;
  readonly endpoint: string | undefined;
  /** Whether the queried node is connected to this member. */
  readonly isConnected: boolean;
  readonly problem: string | undefined;
  /** The number of decided entries that the member was missing when it last reported. */
  readonly lag: number | undefined;
  /** The entry formats that the member can read, if known. */
  readonly formats: readonly number[] | undefined;
}

export interface ClusterView {
  readonly clusterId: string | undefined;
  /** The node that reported this view. It is the leader if the leader could be reached. */
  readonly seenBy: number;
  /** The last slot that this node knows to be decided, from which each `lag` is measured. */
  readonly decidedThrough: number;
  readonly members: readonly MemberView[];
  /** The application's machines on that node, if it has any. */
  readonly application?: NodeMachines | undefined;
}

/** How long to wait for the leader's response after the first node has responded, in ms. */
const LEADER_WAIT_MS = 1_000;

/**
 * Queries the given nodes, and then the leader that they report. Once one node has responded, a
 * node that hangs is not awaited: it is often the reason why the operator runs the command.
 * @throws ExitError if no node responds, or the nodes belong to no cluster
 */
export async function viewCluster(flags: ConnectionFlags): Promise<ClusterView> {
  const credentials = await readCredentials(flags);
  const done = new AbortController();
  const query = (endpoint: string, timeoutMs = flags.timeout): Promise<NodeResponse> =>
    fetchStatus(endpoint, credentials, timeoutMs, done.signal);
  const responses: NodeResponse[] = [];
  const requests = [...new Set(flags.endpoints)].map(async (endpoint) => {
    const response = await query(endpoint);
    responses.push(response);
    return response;
  });
  try {
    const leading = await Promise.race([
      Promise.any(requests.map(awaitLeaderLog)).catch(() => undefined),
      delayAfterFirstResponse(requests, done.signal),
    ]);
    if (leading !== undefined) return buildView(leading);
    const answered = responses.flatMap((each) => (each.type === "responded" ? [each.status] : []));
    const logs = answered.flatMap(({ log }) => (log?.members.length ? [log] : []));
    const leaderAddress = logs.map(leaderEndpoint).find((endpoint) => endpoint !== undefined);
    const timeoutMs = Math.min(LEADER_WAIT_MS, flags.timeout);
    const leaderResponse =
      leaderAddress === undefined ? undefined : await query(leaderAddress, timeoutMs);
    if (answered.length === 0) throw noResponseError(responses);
    return bestView(
      leaderResponse?.type === "responded" ? [...answered, leaderResponse.status] : answered,
    );
  } finally {
    done.abort();
  }
}

/**
 * Returns the leader's view, or else the view of the node with the most decided entries.
 * @throws ExitError if no node reports any members
 */
export function bestView(answered: readonly Pick<StatusResponse, "log">[]): ClusterView {
  const logs = answered.flatMap(({ log }) => log ?? []);
  const [best] = logs
    .filter(({ members }) => members.length > 0)
    .toSorted(
      (a, b) =>
        Number(isLeader(b)) - Number(isLeader(a)) || Number(b.decidedThrough - a.decidedThrough),
    );
  if (best !== undefined) return buildView(best);
  if (logs.length === 0) {
    throw usageError(
      "this server is not part of a Paxos cluster (`serve paxos`), so it has no members",
    );
  }
  if (logs.every(({ clusterId }) => isHostLogId(clusterId))) {
    throw usageError(
      "these nodes run on the application's own log, which has no members. Start or stop nodes as needed, and call log.lead() to choose the leader",
    );
  }
  throw logs.some(({ clusterId }) => clusterId !== undefined)
    ? new NodesStarting()
    : new ExitError(EXIT.notApplied, "the nodes that responded do not belong to a cluster yet");
}

/** Thrown when the responding nodes belong to a cluster but have not loaded their state yet. */
export class NodesStarting extends ExitError {
  constructor() {
    super(EXIT.notApplied, "the nodes that responded are still starting: retry the command later");
  }
}

/** Whether the view comes from the leader, which knows the current membership. */
export function isLeadersView({ members, seenBy }: ClusterView): boolean {
  return members.some(({ id, leads }) => leads && id === seenBy);
}

/** Resolves `LEADER_WAIT_MS` after the first response, or as soon as all requests have failed. */
async function delayAfterFirstResponse(
  requests: readonly Promise<NodeResponse>[],
  signal: AbortSignal,
): Promise<undefined> {
  const answers = requests.map(async (each) => {
    if ((await each).type !== "responded") throw new Error("the node did not respond");
  });
  await Promise.any(answers)
    .then(() => delay(LEADER_WAIT_MS, undefined, { signal }))
    .catch(() => undefined);
  return undefined;
}

/** Rejects if the node is not the leader. */
async function awaitLeaderLog(requests: Promise<NodeResponse>): Promise<LogStatus> {
  const response = await requests;
  const log = response.type === "responded" ? response.status.log : undefined;
  if (log?.members.length && isLeader(log)) return log;
  throw new Error("the node is not the leader");
}

function isLeader({ role }: LogStatus): boolean {
  return role === LogStatus_Role.ROLE_LEADER;
}

function leaderEndpoint({ leader, members }: LogStatus): string | undefined {
  return members.find(({ node }) => node === leader)?.endpoint;
}

function noResponseError(responses: readonly NodeResponse[]): ExitError {
  const problems = responses.flatMap((each) =>
    each.type === "unreachable" ? `${each.endpoint}: ${each.problem}` : [],
  );
  if (responses.some((each) => each.type === "unreachable" && each.isRefused === true)) {
    return new CallerRefused(
      `cannot read the members from the client port: ${problems.join("; ")}`,
    );
  }
  // UNIMPLEMENTED suggests the --admin-listen port, which Rust tsoracle's admin commands use.
  const isOtherPort = responses.some(
    (each) => each.type === "unreachable" && each.code === Status.UNIMPLEMENTED,
  );
  const hint = isOtherPort
    ? ". Specify the client port: these commands do not work on any other port"
    : "";
  return new ExitError(EXIT.notApplied, `no node responded: ${problems.join("; ")}${hint}`);
}

function buildView(log: LogStatus): ClusterView {
  const { node: seenBy, clusterId, leader, members, peers, formats } = log;
  return {
    clusterId,
    seenBy,
    decidedThrough: Number(log.decidedThrough),
    application: selectMachines(log),
    members: members.map(({ node: id, voter, address, endpoint }) => {
      const peer = peers.find(({ node }) => node === id);
      const isSelf = id === seenBy;
      const reads = isSelf ? formats : (peer?.formats ?? []);
      const peerLag = peer?.lag === undefined ? undefined : Number(peer.lag);
      return {
        id,
        isVoter: voter,
        leads: id === leader,
        address,
        endpoint,
        isConnected: isSelf || peer?.connected === true,
        problem: peer?.problem,
        lag: isSelf ? 0 : peerLag,
        formats: reads.length === 0 ? undefined : reads,
      };
    }),
  };
}
