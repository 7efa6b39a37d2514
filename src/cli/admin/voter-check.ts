/**
 * Refuses to replace a healthy voter while another voter has failed, which usually
 * means that an ID was mistyped. The leader refuses only a change that would stop the cluster.
 */

import { FailedChange } from "./changes.ts";
import { type AdminCluster, awaitView, RETRY_DELAY_MS } from "./cluster.ts";
import type { ClusterView, MemberView } from "./cluster-view.ts";

export interface Replacement {
  readonly old: number;
  readonly fresh: number;
  /** Skips `checkOtherVoters`. */
  readonly force?: boolean | undefined;
}

/** The time that a voter has to reconnect and catch up before it counts as failed, in ms. */
const CATCH_UP_MS = 5_000;

/**
 * A voter is healthy once it is connected, and has stored what was decided in the view `first`. No
 * limit on the lag would do: a healthy voter lags under load, and in a quiet cluster, one whose disk
 * hangs may lack only one entry.
 * @throws FailedChange if the departing voter is healthy, and another one is not
 */
export async function checkOtherVoters(
  cluster: AdminCluster,
  wanted: Replacement,
  first: ClusterView,
): Promise<void> {
  const deadline = cluster.now() + Math.min(CATCH_UP_MS, cluster.timeoutMs);
  for (let view = first; ; view = await awaitView(cluster)) {
    const voters = view.members.filter(({ isVoter }) => isVoter);
    const leaving = voters.find(({ id }) => id === wanted.old);
    if (leaving === undefined || !leaving.isConnected) return;
    const lagMax = view.decidedThrough - first.decidedThrough;
    const failed = voters.filter(
      ({ isConnected, lag }) => !isConnected || lag === undefined || lag > lagMax,
    );
    if (failed.every((voter) => voter === leaving)) return;
    if (cluster.now() >= deadline) {
      if (failed.includes(leaving)) return;
      throw new FailedChange(explainRefusal(wanted, failed, view), false);
    }
    await cluster.pause(RETRY_DELAY_MS);
  }
}

function explainRefusal(
  wanted: Replacement,
  failed: readonly MemberView[],
  view: ClusterView,
): string {
  const states = failed.map(({ id, isConnected }) =>
    isConnected
      ? `voter ${id} is not keeping up with the log (check its process and its disk)`
      : `voter ${id} is not connected`,
  );
  const commands = suggestCommands(wanted, failed, view).map(
    (command) => `\`tsoracle admin ${command}\``,
  );
  return `node ${wanted.old} is a healthy voter, but ${states.join(" and ")}. Retry when all voters are healthy or, if the failure is permanent, run ${commands.join(" or ")}. To skip this check, add --force`;
}

function suggestCommands(
  { fresh }: Replacement,
  failed: readonly MemberView[],
  { members }: ClusterView,
): readonly string[] {
  const joining = members.find(({ id }) => id === fresh);
  const predecessors = failed.filter(({ address }) => address === joining?.address);
  return (predecessors.length > 0 ? predecessors : failed).map(({ id }) =>
    id === fresh ? `remove ${id}` : `replace ${id} ${fresh}`,
  );
}
