/**
 * The certificate of a node. One certificate serves both directions: it is presented to the peers
 * that this node dials, and to the peers that dial this node.
 */

import {
  checkServerIdentity,
  type PeerCertificate,
  type SecureContext,
  type TLSSocket,
} from "node:tls";
import { invalidOption } from "../../lib/base/errors.ts";
import { nameOption } from "../../lib/base/option-names.ts";
import { loadTls, type TlsUse } from "../../lib/net/certificates.ts";
import { type Remedies, reasonOf, reasonOfCode } from "../../lib/net/reasons.ts";

/** The TLS certificate, key and CAs for peer connections, in PEM format. */
export interface PeerTls {
  /** This node's certificate. It must be valid for the host of the node's address in `peers`. */
  readonly cert: Uint8Array | string;
  /** The private key of `cert`. */
  readonly key: Uint8Array | string;
  /** The certificates of the CAs that are trusted to sign peer certificates. */
  readonly ca: Uint8Array | string;
}

export const PEER_USE: TlsUse & Remedies = {
  role: "peer",
  cert: "tls.cert (--peer-tls-cert)",
  key: "tls.key (--peer-tls-key)",
  ca: "tls.ca (--peer-tls-ca)",
  usage: "both serverAuth and clientAuth",
  forName: `its ${nameOption("--peer-tls-cert")} must include the host of its peer address`,
  forPlain:
    "give every node the --peer-tls-* options, and --peer-tls-optional during the change (in an application, set peerTls on every node)",
};

/** @throws OracleError TSO_INVALID_OPTION if the PEM data cannot be used. */
export function peerContext(tls: PeerTls): SecureContext {
  for (const part of ["cert", "key", "ca"] as const) {
    if (tls[part] === undefined) throw invalidOption(`${PEER_USE[part]} is missing`);
  }
  return loadTls(tls, PEER_USE);
}

/**
 * Returns why the other end's certificate is rejected, or `undefined` if a trusted CA signed it.
 */
export function findIssuerProblem(socket: TLSSocket): string | undefined {
  // Check this first, because Node treats a resumed session without a certificate as authorized.
  if (socket.getPeerCertificate()?.raw === undefined) {
    return `it showed no certificate: it needs ${PEER_USE.cert}`;
  }
  // A resumed session reuses the result of an earlier handshake. Nodes never resume sessions.
  if (socket.isSessionReused()) return "it has resumed an earlier session";
  if (socket.authorized) return undefined;
  return reasonOfCode(String(socket.authorizationError), PEER_USE);
}

/**
 * Returns why the other end's certificate is not valid for `host`, or `undefined` if it is valid.
 */
export function findHostNameProblem(
  certificate: PeerCertificate,
  host: string,
): string | undefined {
  const fault = checkServerIdentity(host, certificate);
  return fault === undefined ? undefined : reasonOf(fault, PEER_USE);
}
