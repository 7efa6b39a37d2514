/**
 * Identity: which senders are accepted (I1), what each disk has claimed (I3), and when this node
 * may vote after a start (I4).
 */
import type { NodeId } from "../../lib/base/ids.ts";
import { mark } from "./marks.ts";
import { compareBallots, maxBallot } from "./model/ballot.ts";
import type { Input } from "./model/effects.ts";
import type { DiskClaims, ProtocolMessage } from "./model/messages.ts";
import type { ReplicaState } from "./state.ts";

export type MessageInput = Extract<Input, { readonly type: "message" }>;

/**
 * The messages accepted from a node that is not a member of the local configuration. That
 * configuration may be outdated, and these messages lead to the current one. They are safe because
 * a reply counts only if this node requested it, and decided entries are the same on every disk.
 */
const OPEN_TO_NON_MEMBERS: ReadonlySet<ProtocolMessage["type"]> = new Set([
  "heartbeat",
  "pause",
  "prepare",
  "fetch-request",
  "fetch-reply",
]);

/**
 * I1. A member's message is accepted only if it comes from the disk that the configuration binds to
 * that member, and from its newest process.
 *
 * @returns undefined if the message was dropped.
 */
export function identifySender(
  replica: ReplicaState,
  { from, storageId, boot, message }: MessageInput,
): "member" | "stranger" | undefined {
  const member = replica.knownMembers.find(({ id }) => id === from);
  const isAccepted =
    member === undefined ? OPEN_TO_NON_MEMBERS.has(message.type) : member.storageId === storageId;
  if (!isAccepted || from === replica.node) {
    mark("identity-drop");
    replica.drop(from, message.type, "identity");
    return undefined;
  }
  const known = replica.boots.get(from) ?? 0;
  if (boot < known) {
    replica.drop(from, message.type, "old-boot");
    return undefined;
  }
  if (boot > known && member !== undefined) replica.boots.set(from, boot);
  return member === undefined ? "stranger" : "member";
}

/**
 * I3. Keeps the highest claims that a peer has made about its disk. A disk that later holds less
 * has lost data.
 */
export function noteClaims(replica: ReplicaState, from: NodeId, claims: DiskClaims): void {
  const known = replica.claims.get(from);
  if (known === undefined) {
    replica.claims.set(from, claims);
    return;
  }
  const order =
    compareBallots(claims.accepted, known.accepted) ||
    claims.cut - known.cut ||
    claims.last - known.last;
  const promised = maxBallot(claims.promised, known.promised);
  if (order > 0 || promised !== known.promised) {
    replica.claims.set(from, { ...(order > 0 ? claims : known), promised });
  }
}

/**
 * I3. Whether this node once claimed more to a peer than its disk holds now. Such a disk was rolled
 * back, and this node must not vote.
 */
export function wasRolledBack(replica: ReplicaState, seen: DiskClaims): boolean {
  const { durable } = replica.images;
  if (compareBallots(seen.promised, durable.promised) > 0) return true;
  return (
    (compareBallots(seen.accepted, durable.accepted) ||
      seen.cut - durable.cut ||
      seen.last - durable.last) > 0
  );
}

/**
 * I4. After a restart, a node resumes voting once a quorum, including itself, has had the chance to
 * report a rolled-back disk (I3). `onTick` ends a probation that takes too long.
 */
export function endProbation(replica: ReplicaState, from: NodeId): void {
  const { probation } = replica;
  if (probation === undefined || !replica.voters.includes(from)) return;
  probation.heard.add(from);
  if (probation.heard.size >= replica.quorum - 1) replica.probation = undefined;
}
