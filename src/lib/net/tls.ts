/** Client-side TLS settings. */

import { isIP } from "node:net";
import type { SecureContext } from "node:tls";
import { invalidOption } from "../base/errors.ts";
import { findFlaw, loadTls, type TlsSet, type TlsUse } from "./certificates.ts";
import { isClosedByPeer, type Remedies, reasonOf } from "./reasons.ts";

export interface ClientTls {
  /** PEM certificates of the CAs to trust. @defaultValue the system's CAs */
  readonly ca?: Uint8Array | string | undefined;
  /** PEM client certificate, for servers that require one. Requires `key`. */
  readonly cert?: Uint8Array | string | undefined;
  /** PEM private key for `cert`. */
  readonly key?: Uint8Array | string | undefined;
  /**
   * The name that a server's certificate must have.
   * @defaultValue the host of the endpoint
   */
  readonly serverName?: string | undefined;
}

/** The TLS settings that all connections of a client share. */
export interface ClientSecurity {
  readonly context: SecureContext;
  readonly serverName: string | undefined;
  readonly set: TlsSet;
  readonly use: TlsUse & Remedies;
}

export const CLIENT_USE: TlsUse & Remedies = {
  role: "client",
  cert: "tls.cert (--client-tls-cert)",
  key: "tls.key (--client-tls-key)",
  ca: "tls.ca (--client-tls-ca)",
  usage: "serverAuth",
  forName:
    "connect to one of its names, set tls.serverName, or add this name to the server's --tls-cert",
  forPlain: "connect without tls (--client-tls-ca, https://), or start the server with --tls-cert",
};

export const ETCD_USE: TlsUse & Remedies = {
  role: "client",
  cert: "tls.cert (--etcd-cert)",
  key: "tls.key (--etcd-key)",
  ca: "tls.ca (--etcd-ca)",
  usage: "serverAuth",
  forName: "use one of its names in endpoints (--etcd-endpoints), or set tls.serverName",
  forPlain: "connect without tls (--etcd-ca, https://), or enable TLS in etcd",
};

/** @throws OracleError TSO_INVALID_OPTION if the PEM data or the server name is invalid. */
export function clientSecurity(
  { ca, cert, key, serverName }: ClientTls,
  use = CLIENT_USE,
): ClientSecurity {
  if ((cert === undefined) !== (key === undefined)) {
    throw invalidOption("tls.cert and tls.key must be set together");
  }
  if (serverName !== undefined && isIP(serverName) === 0 && !/^[^\s:/[\]]+$/.test(serverName)) {
    throw invalidOption(
      `tls.serverName ${JSON.stringify(serverName)} must be a host name or an IP address, without a port`,
    );
  }
  const set = { ca, cert, key };
  return { context: loadTls(set, use), serverName, set, use };
}

/**
 * Explains why a server ended a connection before it had sent anything. A server does not say why
 * it rejects a client certificate, or a client without TLS, so the cause is inferred here.
 * @param error the socket's error, or `undefined` if it just closed
 */
export function explainEarlyClose(
  security: ClientSecurity | undefined,
  error: Error | undefined,
): string {
  const reason =
    error === undefined ? "the server closed the connection" : reasonOf(error, security?.use);
  if (error !== undefined && !isClosedByPeer(error)) return reason;
  if (security === undefined) {
    return `${reason}; if it uses TLS, set tls.ca (--client-tls-ca, or --etcd-ca for etcd)`;
  }
  const { set, use } = security;
  if (set.cert === undefined) return reason;
  const flaw = findFlaw({ cert: set.cert, key: set.key }, use);
  if (flaw !== undefined) return `${reason}; ${flaw}`;
  const remedy = use.forDistrust === undefined ? "" : `, and ${use.forDistrust}`;
  return `${reason}; it may not trust the CA of ${use.cert}: see the server's log${remedy}`;
}

export interface ServerNames {
  /** The name against which the certificate is verified. */
  readonly checked: string;
  /**
   * The SNI name, with which the server selects a certificate. It is never an IP address (RFC 6066,
   * section 3).
   */
  readonly sent: string | undefined;
}

/** @param host A name, or an IP address without brackets. */
export function serverNames(host: string, serverName: string | undefined): ServerNames {
  const checked = (serverName ?? host).replace(/\.$/, "");
  return { checked, sent: isIP(checked) === 0 ? checked : undefined };
}
