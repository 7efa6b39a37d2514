/** Describes a connection failure in readable form, with the system's error code. */

import { isAggregateError } from "../base/errors.ts";

const UNTRUSTED = "its certificate is not signed by a trusted CA";
const NO_TLS = "it does not speak TLS";
const NO_HTTP2 = "it does not speak HTTP/2 over TLS";

const SYSTEM_WORDS: Readonly<Record<string, string>> = {
  ECONNRESET: "it reset the connection",
  EPIPE: "it closed the connection",
  ENOTFOUND: "name not found",
  EAI_AGAIN: "name lookup failed: no name server responded",
  ETIMEDOUT: "no answer",
  EHOSTUNREACH: "no route to the host",
  ENETUNREACH: "no route to the network",
  EADDRNOTAVAIL: "this machine has no free address or port for it",
  EACCES: "this machine does not permit the connection",
  EPERM: "this machine does not permit the connection",
  EMFILE: "this process has no file descriptor left",
  ENFILE: "this machine has no file descriptor left",
};

const TLS_WORDS: Readonly<Record<string, string>> = {
  DEPTH_ZERO_SELF_SIGNED_CERT: UNTRUSTED,
  SELF_SIGNED_CERT_IN_CHAIN: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNTRUSTED,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNTRUSTED,
  CERT_SIGNATURE_FAILURE: UNTRUSTED,
  CERT_HAS_EXPIRED: "its certificate has expired",
  INVALID_PURPOSE: "its certificate is not valid for this purpose: check its extended key usage",
  CERT_NOT_YET_VALID: "its certificate is not valid yet",

  ERR_SSL_WRONG_VERSION_NUMBER: NO_TLS,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: NO_TLS,
  ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL: NO_HTTP2,
};

/** The reason for a server that selected no protocol in the TLS handshake. */
export const NO_PROTOCOL = `${NO_HTTP2}: it chose no protocol (ALPN)`;

/** The options that advice refers to. */
export interface Remedies {
  /** The option with the CAs against which the other end's certificate is verified. */
  readonly ca: string;
  /** The extended key usage that this certificate needs. */
  readonly usage?: string;
  /** The option with this end's certificate. */
  readonly cert?: string;
  /** The remedy for a certificate with another name. */
  readonly forName?: string;
  /** The remedy for a server without TLS. */
  readonly forPlain?: string;
  /** The remedy for a server that may not trust this end's certificate. */
  readonly forDistrust?: string;
}

/**
 * Describes a socket error. "It" in the result refers to the remote end of the connection. With
 * `remedies`, the description of a TLS error ends in advice.
 */
export function reasonOf(error: Error, remedies?: Remedies): string {
  const advice = remedies && advise(readStringProperty(error, "code"), remedies);
  return advice === undefined ? describe(error) : `${describe(error)}: ${advice}`;
}

/** Like `reasonOf`, for the `authorizationError` of a TLS socket. */
export function reasonOfCode(code: string, remedies: Remedies): string {
  return reasonOf(Object.assign(new Error(code), { code }), remedies);
}

/** Whether TLS failed, as opposed to the connection underneath it. */
export function isTlsError(error: Error): boolean {
  const code = readStringProperty(error, "code");
  return code in TLS_WORDS || /^ERR_(SSL|OSSL|TLS)_|^EPROTO$/.test(code);
}

/** Whether the other end reset or closed the connection, or ended it with a TLS alert. */
export function isClosedByPeer(error: Error): boolean {
  return isBrokenConnection(error) || /^ERR_SSL_.*ALERT/.test(readStringProperty(error, "code"));
}

/** Whether the other end reset or closed the connection without giving a reason. */
export function isBrokenConnection(error: Error): boolean {
  return ["ECONNRESET", "EPIPE"].includes(readStringProperty(error, "code"));
}

/** Whether every address of the host refused the connection. */
export function isRefusedConnection(error: Error): boolean {
  return isAggregateError(error)
    ? error.errors.every(isRefusedConnection)
    : readStringProperty(error, "code") === "ECONNREFUSED";
}

function advise(
  code: string,
  { ca, usage, cert, forName, forPlain }: Remedies,
): string | undefined {
  if (TLS_WORDS[code] === UNTRUSTED) {
    return `add its CA to ${ca}, or append the intermediate CAs to its certificate`;
  }
  if (TLS_WORDS[code] === NO_TLS) return forPlain;
  switch (code) {
    case "CERT_HAS_EXPIRED":
    case "CERT_NOT_YET_VALID":
      return `check the dates of its chain and of ${ca}, and this machine's clock`;
    case "INVALID_PURPOSE":
      return usage && `it needs ${usage}`;
    case "ERR_TLS_CERT_ALTNAME_INVALID":
      return forName;
    case "ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED":
      return cert && `set ${cert} and its key`;
    default:
      return undefined;
  }
}

function describe(error: Error): string {
  // A host name can have several addresses, and each attempted address has an error.
  if (isAggregateError(error)) {
    return error.errors
      .map((each: Error) => `${readStringProperty(each, "address")}: ${reasonOf(each)}`)
      .join("; ");
  }
  const code = readStringProperty(error, "code");
  const words = SYSTEM_WORDS[code] ?? TLS_WORDS[code];
  if (words !== undefined) return `${words} (${code})`;
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
    return `its certificate is for another name: ${readStringProperty(error, "reason")}`;
  }
  const [, alert] = / alert ([^:]+)/.exec(readStringProperty(error, "reason")) ?? [];
  if (alert !== undefined) return `it refused the TLS connection: ${alert} (${code})`;
  return error.message.replaceAll(/\s+/g, " ").trim(); // OpenSSL messages end in a line feed
}

/** Reads a property that system and OpenSSL errors have but the `Error` type does not declare. */
function readStringProperty(error: Error, property: "code" | "address" | "reason"): string {
  const value: unknown = Reflect.get(error, property);
  return typeof value === "string" ? value : "";
}
