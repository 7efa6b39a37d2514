/**
 * The certificate of a node. One certificate serves both directions: it is shown to the peers that
 * this node dials, and to those that dial it.
 */

import { X509Certificate } from "node:crypto";
import {
  checkServerIdentity,
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
  type TLSSocket,
} from "node:tls";
import { invalidOption, messageOf } from "../../base/errors.ts";
import { reasonOf } from "../../net/reasons.ts";

/** PEM texts. */
export interface PeerTls {
  /** This node's certificate. It must name the host of its address in the list of peers. */
  readonly cert: Uint8Array | string;
  /** The private key of `cert`. */
  readonly key: Uint8Array | string;
  /** The authorities whose certificates are accepted from peers. */
  readonly ca: Uint8Array | string;
}

export function peerContextOptions({ cert, key, ca }: PeerTls): SecureContextOptions {
  return {
    cert: Buffer.from(cert),
    key: Buffer.from(key),
    ca: Buffer.from(ca),
    minVersion: "TLSv1.2",
  };
}

/** @throws OracleError TSO_INVALID_OPTION if the texts cannot be used. */
export function peerContext(tls: PeerTls): SecureContext {
  try {
    // createSecureContext accepts a text without a certificate, and then trusts nobody
    new X509Certificate(tls.ca);
    return createSecureContext(peerContextOptions(tls));
  } catch (error) {
    throw invalidOption(`tls: ${messageOf(error)}`, { cause: error });
  }
}

/** Why the other end's certificate is not accepted. `undefined` if an authority vouches for it. */
export function authorityFault(socket: TLSSocket): string | undefined {
  // first: Node takes a resumed session without a certificate for authorized
  if (socket.getPeerCertificate()?.raw === undefined) return "it showed no certificate";
  // A resumed session repeats what an earlier handshake found. Nodes do not resume sessions.
  if (socket.isSessionReused()) return "it has resumed an earlier session";
  if (socket.authorized) return undefined;
  const code = String(socket.authorizationError);
  return reasonOf(Object.assign(new Error(code), { code }));
}

/** Why the other end's certificate is not that of the node at `host`. `undefined` if it is. */
export function nameFault(socket: TLSSocket, host: string): string | undefined {
  const fault = checkServerIdentity(host, socket.getPeerCertificate());
  return fault === undefined ? undefined : reasonOf(fault);
}
