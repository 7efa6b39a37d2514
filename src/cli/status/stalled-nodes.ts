/** Detects the stalled disk of a node of release 0.4.0 or earlier, which does not report it. */
import { LONG_WRITE_MS } from "../../server/findings/disk.ts";
import type { NodeResponse } from "../remote/leader-calls.ts";

const POLL_MS = 200;

interface Polling {
  readonly fetch: (endpoint: string) => Promise<NodeResponse>;
  readonly wait: (ms: number) => Promise<unknown>;
}

/**
 * Returns those of these nodes that lack a decided entry, and do not store it within the time of a
 * long write. One response cannot tell a write in flight from one that hangs.
 */
export async function findStalledNodes(
  responses: readonly NodeResponse[],
  polling: Polling,
): Promise<readonly number[]> {
  const responded = responses.filter((response) => response.type === "responded");
  const due = Math.max(
    0,
    ...responded.map(({ status }) => Number(status.log?.decidedThrough ?? 0)),
  );
  const stalled = responded.map(async ({ endpoint, status: { findings, log } }) => {
    if (findings !== undefined || log === undefined || log.durableThrough >= due) return [];
    return (await storesSoon(endpoint, due, polling)) ? [] : [log.node];
  });
  return (await Promise.all(stalled)).flat();
}

async function storesSoon(
  endpoint: string,
  due: number,
  { fetch, wait }: Polling,
): Promise<boolean> {
  for (let waitedMs = 0; waitedMs < LONG_WRITE_MS; waitedMs += POLL_MS) {
    await wait(POLL_MS);
    const response = await fetch(endpoint);
    if (response.type === "unreachable") return false;
    if ((response.status.log?.durableThrough ?? 0) >= due) return true;
  }
  return false;
}
