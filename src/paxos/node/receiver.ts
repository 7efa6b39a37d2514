/** Routes the messages and events of the transport to the parts of a node. */

import { answerForming } from "../forming/forming.ts";
import type { FormingMessage } from "../forming/messages.ts";
import type { PeerIdentity, TransportReceiver } from "../transport/transport.ts";
import { isFounder } from "./identity.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { ResolvedNodeOptions } from "./options.ts";
import { isNewlyRestored, refuseRunningPredecessors } from "./predecessors.ts";
import type { Questions } from "./questions.ts";

export function createReceiver(
  lifecycle: Lifecycle,
  questions: Questions,
  options: ResolvedNodeOptions,
): TransportReceiver {
  return {
    beforeListening: isNewlyRestored(options.storage)
      ? (probe) => refuseRunningPredecessors(options, probe)
      : undefined,
    onMessage: (from, message) => {
      // This precedes counting the vote: a leader must know which channels its voters can apply.
      lifecycle.channels.noteIdentity(from);
      const { node, storageId, boot } = from;
      lifecycle.runtime?.put({ type: "message", from: node, storageId, boot, message });
    },
    onHostMessage: (from, bytes) => {
      lifecycle.channels.noteIdentity(from);
      options.host?.onMessage(from.node, bytes);
    },
    onForming: (from, message) => onForming(lifecycle, options, from, message),
    onConnectionLost: (peer, boot) =>
      lifecycle.runtime?.put({ type: "connection-lost", peer, boot }),
    onPeerAbsent: (peer) => lifecycle.runtime?.put({ type: "peer-absent", peer }),
    onSendBlocked: (peer, blocked) =>
      lifecycle.runtime?.put({ type: "send-blocked", peer, blocked }),
    onLaneStalled: (peer, lane, stalled) => lifecycle.runtime?.onLaneStalled(peer, lane, stalled),
    onProblem: ({ node: peer, fault, detail }) =>
      options.logger.warn({ event: "peer-problem", peer, fault }, detail),
    onDamaged: () => lifecycle.runtime?.countDropped("damaged"),
    onNotice: (detail) => options.logger.warn({ event: "peer-notice" }, detail),
    onSuperseded: (successor) => lifecycle.onSuperseded(successor),
    sparesOldNodes: options.joinersSpareOldNodes && !isFounder(options.storage),
    onOldNodeSpared: (detail) => lifecycle.lineage.noteConflict(detail),
    onPredecessors: (clusterId, predecessors) => lifecycle.lineage.store(clusterId, predecessors),
    onQuestion: (question, certificateFault, certificate) =>
      questions.answer(question, { certificateFault, certificate }),
    onHello: (certificateFault, certificate) =>
      questions.refusalOfHello({ certificateFault, certificate }),
  };
}

/** A member replies to nodes that are still forming a cluster, so that they join it or stop. */
function onForming(
  { runtime, bootstrap, transport }: Lifecycle,
  options: ResolvedNodeOptions,
  from: PeerIdentity,
  message: FormingMessage,
): void {
  const { founding } = options.storage;
  if (runtime === undefined) return bootstrap?.onForming(from, message);
  if (founding.type !== "formed") return;
  const { configuration } = runtime.turn.replica.state;
  const answer = answerForming({ charter: founding.charter, configuration }, from, message);
  if (answer !== undefined) transport?.sendForming(answer.to, answer.message);
}
