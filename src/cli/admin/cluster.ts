/** The interface through which the `tsoracle admin` commands reach a running cluster. */
import { setTimeout as delay } from "node:timers/promises";
import {
  type Answer,
  answerCodec,
  type Question,
  questionCodec,
} from "../../paxos/joining/messages.ts";
import { askNode } from "../../paxos/transport/outside.ts";
import { stderrReporter } from "../io/progress.ts";
import { readOutsideTls } from "../options/peer-tls.ts";
import type { PeerTlsFlags } from "../options/tls.ts";
import type { ConnectionFlags } from "../remote/connection.ts";
import { type ClusterView, NodesStarting, viewCluster } from "./cluster-view.ts";

export interface AdminFlags extends ConnectionFlags, PeerTlsFlags {}

export interface AdminCluster {
  /** The timeout for each step of a command, including retries, in ms. */
  readonly timeoutMs: number;
  /** See `viewCluster`. */
  view(): Promise<ClusterView>;
  /**
   * Sends a request to the node whose peer address is `address`.
   * @throws OracleError with the reason if the node does not respond
   */
  request(address: string, question: Question, timeoutMs: number): Promise<Answer>;
  /** Reads a monotonic clock, in ms. */
  now(): number;
  pause(ms: number): Promise<void>;
  /** Shows progress or a warning to the operator. */
  report(line: string): void;
}

/** The delay before a request is retried, in ms. */
export const RETRY_DELAY_MS = 200;

export function createAdminCluster(flags: AdminFlags): AdminCluster {
  return {
    timeoutMs: flags.timeout,
    view: () => viewCluster(flags),
    request: async (address, question, timeoutMs) => {
      const tls = await readOutsideTls(flags);
      const bytes = questionCodec.encode(question);
      return answerCodec.decode(await askNode({ address, bytes, timeoutMs }, tls));
    },
    now: () => performance.now(),
    pause: (ms) => delay(ms),
    report: stderrReporter.note,
  };
}

/** Like `AdminCluster.view`, but waits up to the timeout for nodes that are starting. */
export async function awaitView(cluster: AdminCluster): Promise<ClusterView> {
  const deadline = cluster.now() + cluster.timeoutMs;
  for (;;) {
    try {
      return await cluster.view();
    } catch (error) {
      if (!(error instanceof NodesStarting) || cluster.now() >= deadline) throw error;
    }
    await cluster.pause(RETRY_DELAY_MS);
  }
}
