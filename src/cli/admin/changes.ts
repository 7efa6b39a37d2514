/**
 * The `tsoracle admin` commands that change the membership. A command exits with `EXIT.notApplied`
 * only if none of its requests has taken effect or can still do so.
 */
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import { quoteForShell } from "../../lib/base/shell.ts";
import type { MemberChange } from "../../paxos/core/model/configuration.ts";
import type { Answer, RefusalKind } from "../../paxos/joining/messages.ts";
import { type AdminCluster, awaitView, RETRY_DELAY_MS } from "./cluster.ts";
import { type ClusterView, isLeadersView, type MemberView } from "./cluster-view.ts";

/** The output of a command: `value` with `--json`, otherwise `line`. */
export interface ChangeReport {
  readonly value: object;
  readonly line: string;
}

/** How long to wait for a node to respond before trying the next node, in ms. */
const PROBE_TIMEOUT_MS = 1_000;

export async function changeMember(
  cluster: AdminCluster,
  type: "promote" | "demote" | "remove",
  node: number,
): Promise<ChangeReport> {
  await requestChange(cluster, { type, id: node as NodeId }, await awaitView(cluster));
  const done = { promote: "is a voter", demote: "is a learner", remove: "has been removed" };
  return { value: { node, done: type }, line: `node ${node} ${done[type]}` };
}

export async function setAddress(
  cluster: AdminCluster,
  node: number,
  address: string,
): Promise<ChangeReport> {
  const view = await awaitView(cluster);
  await requestChange(cluster, { type: "set-address", id: node as NodeId, address }, view);
  if ((await fetchClusterId(cluster, address).catch(() => undefined)) === undefined) {
    cluster.report(
      `node ${node} is not reachable at ${address} yet: start it with --peer-listen ${quoteForShell(address)}`,
    );
  }
  return { value: { node, address }, line: `the peer address of node ${node} is now ${address}` };
}

/**
 * Sends the member list to a node that was started with `--join wait`, and waits until it joins.
 */
export async function addLearner(cluster: AdminCluster, address: string): Promise<ChangeReport> {
  const view = await awaitView(cluster);
  const own = await fetchClusterId(cluster, address, cluster.timeoutMs).catch((error: unknown) => {
    throw new ExitError(
      EXIT.notApplied,
      `${describeError(error)}. Start the new node with \`tsoracle serve paxos --join wait\``,
    );
  });
  if (own !== undefined && own !== view.clusterId) {
    throw new ExitError(
      EXIT.notApplied,
      `the node at ${address} belongs to cluster ${own}, but this is cluster ${view.clusterId}`,
    );
  }
  if (own === undefined) await invite(cluster, address, view);
  const { id, isVoter } = await awaitJoined(cluster, address, own === undefined).catch(
    (error: unknown) => {
      if (own !== undefined) throw error;
      throw new ExitError(
        EXIT.unknown,
        `the node at ${address} was invited and may still join: ${messageOf(error)}`,
      );
    },
  );
  return {
    value: { node: id, address },
    line: `node ${id} has joined as a ${isVoter ? "voter" : "learner"}`,
  };
}

async function invite(cluster: AdminCluster, address: string, view: ClusterView): Promise<void> {
  const members = view.members.map((each) => each.address);
  const answer = await cluster
    .request(address, { type: "invite", members }, cluster.timeoutMs)
    .catch((error: unknown) => {
      throw new ExitError(
        EXIT.unknown,
        `the node may have received the invitation to join: ${describeError(error)}. It is safe to retry the command`,
      );
    });
  if (answer.type !== "refused") return;
  // An earlier invitation may have taken effect just now.
  if ((await fetchClusterId(cluster, address).catch(() => undefined)) !== view.clusterId) {
    throw new ExitError(EXIT.notApplied, answer.detail);
  }
}

/** @param isInvited whether the node belonged to no cluster when the command started */
async function awaitJoined(
  cluster: AdminCluster,
  address: string,
  isInvited: boolean,
): Promise<MemberView> {
  const deadline = cluster.now() + cluster.timeoutMs;
  for (;;) {
    // Until the node has joined, a member with the same address is its predecessor, whose disk was
    // lost.
    const hasJoined =
      !isInvited || (await fetchClusterId(cluster, address, cluster.timeoutMs)) !== undefined;
    const view = await awaitView(cluster);
    const member = view.members.findLast((each) => each.address === address);
    if (hasJoined && member?.isConnected) return member;
    if (hasJoined && member === undefined && isLeadersView(view)) {
      throw new ExitError(
        EXIT.notApplied,
        `the node belongs to a cluster, but no member has the address ${address}: either it was removed, or \`tsoracle admin members\` lists it under another address`,
      );
    }
    if (cluster.now() > deadline) {
      throw new ExitError(
        EXIT.unknown,
        hasJoined
          ? `the node has joined, but node ${view.seenBy} is not connected to it: ${member?.problem ?? "no reason is known yet"}`
          : "it is not a member yet; check its log for the reason",
      );
    }
    await cluster.pause(RETRY_DELAY_MS);
  }
}

/**
 * Requests a change from the leader, and retries after temporary failures. Every change is
 * idempotent.
 * @throws RefusedChange if the leader refuses the change; ExitError if no leader responds in time
 */
export async function requestChange(
  cluster: AdminCluster,
  wanted: MemberChange,
  { members, clusterId }: ClusterView,
): Promise<void> {
  const others = members
    .toSorted((a, b) => Number(b.leads) - Number(a.leads))
    .map(({ address }) => address);
  // A sole voter that has moved already leads at its new address, before the configuration has it.
  if (wanted.type === "set-address" && members.some(({ id, leads }) => leads && id === wanted.id)) {
    others.push(wanted.address);
  }
  const deadline = cluster.now() + cluster.timeoutMs;
  let problem = "the timeout expired before a request was sent";
  let mayHaveChanged = false;
  for (let address = others.shift(); cluster.now() < deadline;) {
    let answer: Answer | undefined;
    const at = address ?? "";
    let isSent = false;
    try {
      // Probe first: if the node is unreachable, the change was certainly not delivered.
      isSent = (await fetchClusterId(cluster, at)) === clusterId;
      if (!isSent) {
        problem = `the node at ${at} is starting, or does not belong to cluster ${clusterId}`;
      } else {
        answer = await cluster.request(at, { type: "change", change: wanted }, cluster.timeoutMs);
      }
    } catch (error) {
      problem = describeError(error);
      mayHaveChanged ||= isSent;
    }
    if (answer?.type === "changed") return;
    if (answer?.type === "refused") {
      if (answer.kind === "final" || answer.kind === "later") {
        throw new RefusedChange(answer, mayHaveChanged);
      }
      mayHaveChanged ||= answer.kind === "unknown";
      problem = answer.detail;
    }
    if (answer?.type === "elsewhere") {
      address = answer.leader;
      continue;
    }
    // Try the nodes in rotation, because the leader may have changed.
    others.push(at);
    address = others.shift();
    await cluster.pause(RETRY_DELAY_MS);
  }
  throw new FailedChange(`${problem}. It is safe to retry the command`, mayHaveChanged);
}

const MAY_HAVE_CHANGED = "the membership may have changed, or may still change";

/** Thrown when a change is not known to have completed. */
export class FailedChange extends ExitError {
  /** The message without the prefix that states whether the membership has changed. */
  readonly reason: string;

  constructor(reason: string, mayHaveChanged: boolean) {
    super(
      mayHaveChanged ? EXIT.unknown : EXIT.notApplied,
      `${mayHaveChanged ? MAY_HAVE_CHANGED : "nothing was changed"}: ${reason}`,
    );
    this.reason = reason;
  }
}

/** Thrown when the leader refuses a change. */
export class RefusedChange extends ExitError {
  readonly kind: RefusalKind;

  /** @param mayHaveChanged whether the outcome of an earlier attempt is unknown */
  constructor({ kind, detail }: Extract<Answer, { type: "refused" }>, mayHaveChanged: boolean) {
    super(
      mayHaveChanged ? EXIT.unknown : EXIT.notApplied,
      mayHaveChanged ? `${MAY_HAVE_CHANGED}; the retry was refused: ${detail}` : detail,
    );
    this.kind = kind;
  }
}

/**
 * Returns the cluster ID of the node at `address`, or `undefined` if it belongs to no cluster.
 * @throws OracleError if no node responds at that address
 */
async function fetchClusterId(
  cluster: AdminCluster,
  address: string,
  timeoutMs = Math.min(PROBE_TIMEOUT_MS, cluster.timeoutMs),
): Promise<string | undefined> {
  const answer = await cluster.request(address, { type: "member" }, timeoutMs);
  return answer.type === "member" ? answer.clusterId : undefined;
}

function describeError(error: unknown): string {
  return error instanceof OracleError ? error.detail : messageOf(error);
}
