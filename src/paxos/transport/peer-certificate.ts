/**
 * The certificate of a node. One certificate serves both directions: it is presented to the peers
 * that this node dials, and to the peers that dial this node.
 */

import { X509Certificate } from "node:crypto";
import {
  checkServerIdentity,
  createSecureContext,
  type PeerCertificate,
  type SecureContext,
  type SecureContextOptions,
  type TLSSocket,
} from "node:tls";
import { invalidOption, messageOf } from "../../base/errors.ts";
import { reasonOf } from "../../net/reasons.ts";

/** The TLS certificate, key and CAs for peer connections, in PEM format. */
export interface PeerTls {
  /** This node's certificate. It must be valid for the host of the node's address in `peers`. */
  readonly cert: Uint8Array | string;
  /** The private key of `cert`. */
  readonly key: Uint8Array | string;
  /** The certificates of the CAs that are trusted to sign peer certificates. */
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

/** @throws OracleError TSO_INVALID_OPTION if the PEM data cannot be used. */
export function peerContext(tls: PeerTls): SecureContext {
  try {
    // `createSecureContext` accepts a `ca` that contains no certificate, and then trusts no peer.
    new X509Certificate(tls.ca);
    return createSecureContext(peerContextOptions(tls));
  } catch (error) {
    throw invalidOption(`tls: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * Returns why the other end's certificate is rejected, or `undefined` if a trusted CA signed it.
 */
export function checkIssuer(socket: TLSSocket): string | undefined {
  // Check this first, because Node treats a resumed session without a certificate as authorized.
  if (socket.getPeerCertificate()?.raw === undefined) return "it showed no certificate";
  // A resumed session reuses the result of an earlier handshake. Nodes never resume sessions.
  if (socket.isSessionReused()) return "it has resumed an earlier session";
  if (socket.authorized) return undefined;
  const code = String(socket.authorizationError);
  return reasonOf(Object.assign(new Error(code), { code }));
}

/**
 * Returns why the other end's certificate is not valid for `host`, or `undefined` if it is valid.
 */
export function checkHostName(certificate: PeerCertificate, host: string): string | undefined {
  const fault = checkServerIdentity(host, certificate);
  return fault === undefined ? undefined : reasonOf(fault);
}
