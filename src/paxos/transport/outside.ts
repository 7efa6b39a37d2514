/** Connections to nodes from a process that is none. */
import { Http2Dial } from "./http2/dial.ts";
import { resolvePeerTransportOptions } from "./options.ts";
import { type PeerTls, peerContext } from "./peer-certificate.ts";
import { askPeer, type PeerQuestion } from "./question.ts";
import { realTimers, type Wire } from "./wire.ts";

/** @param tls needed to reach a node that accepts only TLS. */
export function outsideDial(tls: PeerTls | undefined): Wire["dial"] {
  // as a node in a cluster that moves to TLS, or back
  const security = tls && { context: peerContext(tls), isOptional: true };
  const settings = resolvePeerTransportOptions();
  return (address, _, handler) =>
    new Http2Dial({ address, security, settings, handler, onPlain: () => undefined });
}

/**
 * Asks a node something, as `PeerTransport.ask` does.
 * @throws OracleError TSO_NO_LEADER with the reason if there is no answer.
 */
export function askNode(question: PeerQuestion, tls: PeerTls | undefined): Promise<Uint8Array> {
  return askPeer({ dial: outsideDial(tls), timers: realTimers }, question);
}
