/** Gives the only member of a cluster its configured address, so that other nodes can join it. */
import { Backoff } from "../../lib/base/backoff.ts";
import type { Logger } from "../../lib/base/logger.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { PaxosNode } from "../../paxos/node/node.ts";

const RETRY_DELAYS = { baseMs: 250, maxMs: 10_000 };

/**
 * Retries until the log stops, because the address can become reachable only after the start: DNS
 * may not know a new pod yet.
 */
export async function moveToAddress(
  log: PaxosNode,
  address: string,
  { timers, logger }: { readonly timers: ServerTimers; readonly logger: Logger },
): Promise<void> {
  const stopped = new AbortController();
  const stop = () => stopped.abort();
  log.done.then(stop, stop);
  const backoff = new Backoff(RETRY_DELAYS);
  for await (const { role } of log.leadership()) {
    while (!stopped.signal.aborted) {
      const { node: id, members } = log.status();
      if (members.length > 1 || members[0]?.address === address) return;
      if (role !== "leader") break;
      const outcome = await log.changeMembers({ type: "set-address", id, address });
      if (outcome.type === "changed") return;
      if ("detail" in outcome) {
        const message = `cannot move this node to ${address} yet: ${outcome.detail}`;
        logger.warn({ event: "address-unchanged" }, message);
      }
      await timers.wait(backoff.next(), stopped.signal);
    }
  }
}
