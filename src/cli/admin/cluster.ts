/** A running cluster, as the commands of `tsoracle admin` reach it. */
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
  /** Time limit of each step of a command, retries included, ms. */
  readonly timeoutMs: number;
  /** As `viewCluster`. */
  view(): Promise<ClusterView>;
  /**
   * Asks the node that listens for its peers at `address`.
   * @throws OracleError with the reason if there is no answer
   */
  ask(address: string, question: Question, timeoutMs: number): Promise<Answer>;
  /** A monotonic clock, ms. */
  now(): number;
  pause(ms: number): Promise<void>;
  /** Shows progress or a warning to the operator. */
  say(line: string): void;
}

/** Pause before a question is repeated, ms. */
export const AGAIN_MS = 200;

export function clusterOf(flags: AdminFlags): AdminCluster {
  return {
    timeoutMs: flags.timeout,
    view: () => viewCluster(flags),
    ask: async (address, question, timeoutMs) => {
      const tls = await readOutsideTls(flags);
      const bytes = questionCodec.encode(question);
      return answerCodec.decode(await askNode({ address, bytes, timeoutMs }, tls));
    },
    now: () => performance.now(),
    pause: (ms) => delay(ms),
    say: stderrReporter.note,
  };
}

/** As `AdminCluster.view`, but waits within the time limit for nodes that are starting. */
export async function awaitView(cluster: AdminCluster): Promise<ClusterView> {
  const deadline = cluster.now() + cluster.timeoutMs;
  for (;;) {
    try {
      return await cluster.view();
    } catch (error) {
      if (!(error instanceof NodesStarting) || cluster.now() >= deadline) throw error;
    }
    await cluster.pause(AGAIN_MS);
  }
}
