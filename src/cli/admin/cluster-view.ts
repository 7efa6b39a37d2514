/** The members of a running cluster, as its leader sees them. */
import { setTimeout as delay } from "node:timers/promises";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import {
  type LogStatus,
  LogStatus_Role,
  type StatusResponse,
} from "../../gen/tsoracle/node/v1/node.ts";
import { type ConnectionFlags, readClientTls } from "../remote/connection.ts";
import { fetchStatus, type NodeResponse } from "../remote/leader-calls.ts";

export interface MemberView {
  readonly id: number;
  readonly isVoter: boolean;
  readonly leads: boolean;
  /** HOST:PORT for the other nodes, and for clients where known. */
  readonly address: string;
  readonly endpoint: string | undefined;
  /** Whether the node that was asked has a connection to it. */
  readonly isConnected: boolean;
  readonly problem: string | undefined;
  /** Decided entries that it did not know of when it last spoke. */
  readonly lag: number | undefined;
  /** Formats of entries that it reads, where known. */
  readonly formats: readonly number[] | undefined;
}

export interface ClusterView {
  readonly clusterId: string | undefined;
  /** The node whose view this is: the leader, if one could be asked. */
  readonly seenBy: number;
  readonly members: readonly MemberView[];
}

/** Once a node has answered, the others have this time to show that they lead, ms. */
const LEADER_MS = 1_000;

/**
 * Asks the given nodes, and then the leader that they name. No node that hangs is waited for once
 * others have answered: it is often the reason for the question.
 * @throws ExitError if none answers, or they belong to no cluster
 */
export async function viewCluster(flags: ConnectionFlags): Promise<ClusterView> {
  const tls = await readClientTls(flags);
  const done = new AbortController();
  const ask = (endpoint: string, timeoutMs = flags.timeout): Promise<NodeResponse> =>
    fetchStatus(endpoint, tls, timeoutMs, done.signal);
  const responses: NodeResponse[] = [];
  const asked = [...new Set(flags.endpoints)].map(async (endpoint) => {
    const response = await ask(endpoint);
    responses.push(response);
    return response;
  });
  try {
    const leading = await Promise.race([
      Promise.any(asked.map(logOfLeader)).catch(() => undefined),
      afterAnswer(asked, done.signal),
    ]);
    if (leading !== undefined) return viewOf(leading);
    const answered = responses.flatMap((each) => (each.type === "responded" ? [each.status] : []));
    const logs = answered.flatMap(({ log }) => (log?.members.length ? [log] : []));
    const named = logs.map(leaderEndpoint).find((endpoint) => endpoint !== undefined);
    const patienceMs = Math.min(LEADER_MS, flags.timeout);
    const led = named === undefined ? undefined : await ask(named, patienceMs);
    if (answered.length === 0) throw noAnswer(responses);
    return bestView(led?.type === "responded" ? [...answered, led.status] : answered);
  } finally {
    done.abort();
  }
}

/**
 * The view of the leader, or else of the node that knows most of the log.
 * @throws ExitError if none of the nodes knows members
 */
export function bestView(answered: readonly Pick<StatusResponse, "log">[]): ClusterView {
  const logs = answered.flatMap(({ log }) => log ?? []);
  const [best] = logs
    .filter(({ members }) => members.length > 0)
    .toSorted(
      (a, b) =>
        Number(isLeader(b)) - Number(isLeader(a)) || Number(b.decidedThrough - a.decidedThrough),
    );
  if (best !== undefined) return viewOf(best);
  if (logs.length === 0)
    throw usageError("this server is no node of `serve paxos`, and has no members");
  throw logs.some(({ clusterId }) => clusterId !== undefined)
    ? new NodesStarting()
    : new ExitError(EXIT.notApplied, "the nodes that answer do not belong to a cluster yet");
}

/** The nodes that answer belong to a cluster, and have not loaded their state yet. */
export class NodesStarting extends ExitError {
  constructor() {
    super(EXIT.notApplied, "the nodes that answer are still starting: repeat the command later");
  }
}

/** Whether the node whose view this is leads, and so knows the current members. */
export function isLeadersView({ members, seenBy }: ClusterView): boolean {
  return members.some(({ id, leads }) => leads && id === seenBy);
}

/** Returns `LEADER_MS` after the first answer, or at once if there is none. */
async function afterAnswer(
  asked: readonly Promise<NodeResponse>[],
  signal: AbortSignal,
): Promise<undefined> {
  const answers = asked.map(async (each) => {
    if ((await each).type !== "responded") throw new Error("no answer");
  });
  await Promise.any(answers)
    .then(() => delay(LEADER_MS, undefined, { signal }))
    .catch(() => undefined);
  return undefined;
}

/** Rejects if that node does not lead. */
async function logOfLeader(asked: Promise<NodeResponse>): Promise<LogStatus> {
  const response = await asked;
  const log = response.type === "responded" ? response.status.log : undefined;
  if (log?.members.length && isLeader(log)) return log;
  throw new Error("this node does not lead");
}

function isLeader({ role }: LogStatus): boolean {
  return role === LogStatus_Role.ROLE_LEADER;
}

function leaderEndpoint({ leader, members }: LogStatus): string | undefined {
  return members.find(({ node }) => node === leader)?.endpoint;
}

function noAnswer(responses: readonly NodeResponse[]): ExitError {
  const problems = responses.flatMap((each) =>
    each.type === "unreachable" ? `${each.endpoint}: ${each.problem}` : [],
  );
  // the port of --admin-listen, which the commands of tsoracle in Rust ask
  const isOther = problems.some((each) => each.includes("(UNIMPLEMENTED)"));
  const hint = isOther ? ". Name the port for clients: no other answers these commands" : "";
  return new ExitError(EXIT.notApplied, `no node answers: ${problems.join("; ")}${hint}`);
}

function viewOf({
  node: seenBy,
  clusterId,
  leader,
  members,
  peers,
  formats,
}: LogStatus): ClusterView {
  return {
    clusterId,
    seenBy,
    members: members.map(({ node: id, voter, address, endpoint }) => {
      const peer = peers.find(({ node }) => node === id);
      const isSelf = id === seenBy;
      const reads = isSelf ? formats : (peer?.formats ?? []);
      return {
        id,
        isVoter: voter,
        leads: id === leader,
        address,
        endpoint,
        isConnected: isSelf || peer?.connected === true,
        problem: peer?.problem,
        lag: isSelf ? 0 : peer?.lag === undefined ? undefined : Number(peer.lag),
        formats: reads.length === 0 ? undefined : reads,
      };
    }),
  };
}
