/** Client-side TLS settings. */

import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { createSecureContext, type SecureContext } from "node:tls";
import { invalidOption, messageOf } from "../base/errors.ts";
import { bareHost } from "./host.ts";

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
}

/** @throws OracleError TSO_INVALID_OPTION if the PEM data or the server name is invalid. */
export function clientSecurity({ ca, cert, key, serverName }: ClientTls): ClientSecurity {
  if ((cert === undefined) !== (key === undefined))
    throw invalidOption("tls.cert and tls.key must be set together");
  if (serverName !== undefined && isIP(serverName) === 0 && !/^[^\s:/[\]]+$/.test(serverName)) {
    throw invalidOption(
      `tls.serverName ${JSON.stringify(serverName)} must be a host name or an IP address, without a port`,
    );
  }
  const pem = (text: Uint8Array | string | undefined): Buffer | undefined =>
    text === undefined ? undefined : Buffer.from(text);
  try {
    // `createSecureContext` accepts data without a certificate, and then trusts no server.
    if (ca !== undefined) new X509Certificate(ca);
    return {
      context: createSecureContext({
        ca: pem(ca),
        cert: pem(cert),
        key: pem(key),
        minVersion: "TLSv1.2",
      }),
      serverName,
    };
  } catch (error) {
    // OpenSSL throws if the data is not PEM or the key does not match the certificate.
    throw invalidOption(`tls: ${messageOf(error)}`, { cause: error });
  }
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

/** `host` may have brackets. */
export function serverNames(host: string, serverName: string | undefined): ServerNames {
  const checked = (serverName ?? bareHost(host)).replace(/\.$/, "");
  return { checked, sent: isIP(checked) === 0 ? checked : undefined };
}
