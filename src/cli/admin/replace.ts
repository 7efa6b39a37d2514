/**
 * `tsoracle admin replace`: each step follows from the members as they are, so that the command can
 * be repeated after it was interrupted.
 */
import { messageOf } from "../../base/errors.ts";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import type { NodeId } from "../../base/ids.ts";
import { invariant } from "../../base/invariant.ts";
import { VOTERS_MAX } from "../../paxos/core/model/configuration.ts";
import { exitCodeOf } from "../io/exit-codes.ts";
import { type ChangeReport, change, FailedChange, RefusedChange } from "./changes.ts";
import { type AdminCluster, awaitView } from "./cluster.ts";
import { type ClusterView, isLeadersView, type MemberView } from "./cluster-view.ts";

interface Replacement {
  readonly old: number;
  readonly fresh: number;
}

type Step =
  | { readonly type: "done" }
  | { readonly type: "promote" | "remove"; readonly id: number }
  /** The new member lacks entries, or is not connected. */
  | { readonly type: "wait"; readonly why: string };

/** Entries that a learner may lack when it is promoted: fewer than the leader allows. */
const IN_STEP = 500;
const LOOK_EVERY_MS = 300;
const SAY_EVERY_MS = 5_000;

/** What one run of the command has done so far. */
interface Progress {
  /** The complete steps, in sentences. */
  readonly done: string[];
  /** Whether a step with an unknown outcome was asked for since the last complete one. */
  isUncertain: boolean;
}

/** @throws ExitError with `EXIT.unknown` if it fails after a step was taken, or may have been */
export async function replaceMember(
  cluster: AdminCluster,
  wanted: Replacement,
): Promise<ChangeReport> {
  const { old, fresh } = wanted;
  if (old === fresh)
    throw usageError(`node ${old} cannot replace itself: name the new node second`);
  const progress: Progress = { done: [], isUncertain: false };
  try {
    await takeSteps(cluster, wanted, progress);
  } catch (error) {
    if (progress.done.length === 0 && !progress.isUncertain) throw error;
    const uncertain = progress.isUncertain ? ["a step may have been taken, or may still be"] : [];
    const reason = error instanceof FailedChange ? error.reason : messageOf(error);
    throw new ExitError(
      EXIT.unknown,
      `the replacement is not complete (${[...progress.done, ...uncertain].join("; ")}): ${reason}`,
    );
  }
  return { value: { old, new: fresh }, line: `node ${fresh} has replaced node ${old}` };
}

async function takeSteps(
  cluster: AdminCluster,
  wanted: Replacement,
  progress: Progress,
): Promise<void> {
  let saidAt = Number.NEGATIVE_INFINITY;
  const wait = async (why: string): Promise<void> => {
    if (cluster.now() >= saidAt + SAY_EVERY_MS) {
      saidAt = cluster.now();
      cluster.say(why);
    }
    await cluster.pause(LOOK_EVERY_MS);
  };
  let isOldGone = false;
  for (;;) {
    const view = await awaitCurrentView(cluster, wanted, isOldGone);
    // Only the leader knows whether it ever was a member, and whether its removal is complete (M6).
    if (!isOldGone && memberOf(view, wanted.old) === undefined) {
      await change(cluster, { type: "remove", id: wanted.old as NodeId }, view);
      isOldGone = true;
    }
    const step = nextStep(view, wanted);
    if (step.type === "done") return;
    if (step.type === "wait") {
      await wait(step.why);
      continue;
    }
    try {
      await change(cluster, { type: step.type, id: step.id as NodeId }, view);
    } catch (error) {
      progress.isUncertain ||= exitCodeOf(error) === EXIT.unknown;
      // It may lack few entries, and a large snapshot: the leader knows.
      const isEarly = error instanceof RefusedChange && error.kind === "later";
      if (!isEarly || step.type !== "promote") throw error;
      await wait(error.message);
      continue;
    }
    const line = `node ${step.id} ${step.type === "promote" ? "votes" : "is removed"}`;
    progress.isUncertain = false;
    if (!progress.done.includes(line)) progress.done.push(line);
    cluster.say(line);
    isOldGone ||= step.type === "remove";
    // Without another look at the members, which could fail although the replacement is complete.
    if (isOldGone && (step.type === "promote" || memberOf(view, wanted.fresh)?.isVoter)) return;
  }
}

/**
 * A node without a leader may know old members. A follower may too, so only the leader's view
 * proves that a node is not a member.
 * @throws ExitError if there is no such view in time, or the new node is not a member
 */
async function awaitCurrentView(
  cluster: AdminCluster,
  { old, fresh }: Replacement,
  isOldGone: boolean,
): Promise<ClusterView> {
  const deadline = cluster.now() + cluster.timeoutMs;
  for (;;) {
    const view = await awaitView(cluster);
    const ids = view.members.map(({ id }) => id);
    // Ids rise, so a node that knows a higher one has seen this one come.
    const isOldUnknown = !isOldGone && old > Math.max(...ids);
    const missing = !ids.includes(fresh) ? fresh : isOldUnknown ? old : undefined;
    const leader = view.members.find(({ leads }) => leads);
    if (leader !== undefined && missing === undefined) return view;
    if (isLeadersView(view) && missing !== fresh) return view;
    if (isLeadersView(view))
      throw new ExitError(
        EXIT.notApplied,
        `node ${missing} is no member: \`tsoracle admin members\` shows them. A new machine joins with \`tsoracle serve paxos --join\``,
      );
    if (cluster.now() >= deadline) {
      const problem =
        leader === undefined
          ? "no node that answers knows a leader"
          : `node ${view.seenBy} does not know node ${missing}, and the leader, node ${leader.id}, cannot be asked`;
      throw new FailedChange(`${problem}. The command can be repeated`, false);
    }
    await cluster.pause(LOOK_EVERY_MS);
  }
}

/**
 * A member that answers keeps its vote until the new one has its own: so the loss of any other node
 * is survived meanwhile. One that is gone leaves first: it would only count against the majority.
 */
function nextStep(view: ClusterView, { old, fresh }: Replacement): Step {
  const [leaving, coming] = [memberOf(view, old), memberOf(view, fresh)];
  invariant(coming !== undefined, "the view has the new member");
  if (leaving === undefined) return coming.isVoter ? { type: "done" } : promotionOf(coming);
  if (coming.isVoter || !leaving.isVoter) return { type: "remove", id: old };
  const promotion = promotionOf(coming);
  if (promotion.type === "wait") return promotion;
  const voters = view.members.filter(({ isVoter }) => isVoter).length;
  return leaving.isConnected && voters < VOTERS_MAX ? promotion : { type: "remove", id: old };
}

function memberOf({ members }: ClusterView, node: number): MemberView | undefined {
  return members.find(({ id }) => id === node);
}

function promotionOf({ id, isConnected, problem, lag }: MemberView): Step {
  if (!isConnected)
    return { type: "wait", why: `waiting for node ${id}: ${problem ?? "it is not connected"}` };
  if (lag === undefined || lag > IN_STEP)
    return {
      type: "wait",
      why: `node ${id} is catching up${lag === undefined ? "" : `: it lacks ${lag} entries`}`,
    };
  return { type: "promote", id };
}
