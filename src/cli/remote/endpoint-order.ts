/**
 * Chooses the node for a request that must not be sent twice. A node that is cut off from its
 * cluster would hold such a request until the deadline, and leave its outcome unknown.
 */
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { epochFromParts } from "../../lib/base/epoch.ts";
import type { StatusResponse } from "../../lib/gen/tsoracle/node/v1/node.ts";
import { reaches } from "../../server/findings/leader.ts";
import { countMajority } from "../../server/findings/verdict.ts";
import type { Credentials } from "./connection.ts";
import { fetchStatus } from "./leader-calls.ts";

/** The interval between the probes of a node, and the delay that a silent node causes, in ms. */
const ROUND_MS = 500;
/** The longest wait for a node that reaches a leader, in ms. */
const WAIT_MS_MAX = 10_000;

/**
 * Returns the endpoints whose nodes reach a leader, and then the others, both in the given order.
 * None is dropped, because a proxy may refuse `Status` and still pass the request on.
 * @param timeoutMs the request's timeout, half of which may be spent waiting for an election
 */
export async function orderEndpoints(
  credentials: Credentials,
  timeoutMs: number,
): Promise<readonly string[]> {
  const { endpoints } = credentials;
  if (endpoints.length === 1) return endpoints;
  const preferred = await findPreferred(credentials, Math.min(timeoutMs / 2, WAIT_MS_MAX));
  return [...new Set([...preferred, ...endpoints])];
}

/** Probes all nodes until one of them reaches a leader, all probes have failed, or time is up. */
async function findPreferred(credentials: Credentials, waitMs: number): Promise<readonly string[]> {
  const { endpoints } = credentials;
  const endsAt = performance.now() + waitMs;
  const done = new AbortController();
  const { signal } = done;
  setMaxListeners(endpoints.length + 1, signal);
  const statuses = new Map<string, StatusResponse>();
  const inFlight = new Map<string, Promise<void>>();
  const probe = async (endpoint: string): Promise<void> => {
    const response = await fetchStatus(endpoint, credentials, WAIT_MS_MAX, signal);
    inFlight.delete(endpoint);
    if (response.type === "responded") statuses.set(endpoint, response.status);
    else statuses.delete(endpoint);
  };
  try {
    for (let leftMs = waitMs; leftMs > 0; leftMs = endsAt - performance.now()) {
      for (const endpoint of endpoints) {
        if (!inFlight.has(endpoint)) inFlight.set(endpoint, probe(endpoint));
      }
      const round = sleep(Math.min(ROUND_MS, leftMs), undefined, { signal });
      await Promise.race([Promise.all(inFlight.values()), round]);
      const preferred = endpoints.filter((endpoint) => {
        const status = statuses.get(endpoint);
        return status !== undefined && reachesLeader(status, [...statuses.values()]);
      });
      if (preferred.length > 0 || statuses.size + inFlight.size === 0) return preferred;
      await round;
    }
    return [];
  } finally {
    done.abort();
  }
}

/**
 * Whether a node is linked to the newest leader, and that leader to a majority. The node's own view
 * is not enough, because a link can fail in one direction.
 */
export function reachesLeader(status: StatusResponse, all: readonly StatusResponse[]): boolean {
  const { log } = status;
  // A server without a log refuses the request immediately.
  if (log === undefined) return true;
  const { node, leader, clusterId, members } = log;
  const cluster = all.filter((each) => each.log?.clusterId === clusterId);
  if (leader === undefined || cluster.some((each) => epochOf(each) > epochOf(status))) return false;
  const isCut = (from: number, to: number): boolean =>
    cluster.some((each) => each.log?.node === from && !reaches(each.log, to));
  const isLinked = (member: number): boolean => !isCut(member, leader) && !isCut(leader, member);
  const voters = members.filter(({ voter }) => voter).map((member) => member.node);
  return isLinked(node) && voters.filter(isLinked).length >= countMajority(voters.length);
}

function epochOf({ epoch }: StatusResponse): bigint {
  return epoch === undefined ? 0n : epochFromParts(epoch.hi, epoch.lo);
}
