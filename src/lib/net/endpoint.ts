import { invalidOption } from "../base/errors.ts";
import { parseHostPort } from "../base/host-port.ts";
import { hideInValue } from "../base/secrets.ts";

/**
 * A node's address as `host:port`. It is in lower case and has no scheme, so that addresses can be
 * compared as strings.
 */
export type Endpoint = string;

export interface ParsedEndpoint {
  readonly endpoint: Endpoint;
  /** The URL scheme, if any, which determines whether the connection must be encrypted. */
  readonly scheme: "http" | "https" | undefined;
}

const TEXT_MAX = 300; // a DNS name has at most 253 characters
const SCHEMES = ["http", "https"] as const;
/** An endpoint can come from a server's hint, and is copied into HTTP headers without escaping. */
const PLAIN_HOST = /^(?:[a-z0-9](?:[a-z0-9._-]*[a-z0-9])?\.?|\[[0-9a-f:.]+\])$/;

/**
 * Parses `host:port` or `[ipv6]:port`, with or without `http://` or `https://`. Returns `undefined`
 * for anything else, such as a URL with a path, a user name or another scheme.
 */
export function parseEndpoint(text: string): ParsedEndpoint | undefined {
  if (text.length > TEXT_MAX) return undefined;
  const lower = text.toLowerCase();
  const scheme = SCHEMES.find((each) => lower.startsWith(`${each}://`));
  const parsed = parseHostPort(scheme === undefined ? lower : lower.slice(`${scheme}://`.length));
  if (parsed.status === "invalid") return undefined;
  const { writtenHost, port } = parsed;
  if (port === 0 || !PLAIN_HOST.test(writtenHost)) return undefined;
  return { endpoint: `${writtenHost}:${port}`, scheme };
}

/**
 * Parses the configured endpoints and removes duplicates. `secure` is true if `tls` is set or any
 * endpoint starts with `https://`.
 * @throws OracleError TSO_INVALID_OPTION if an endpoint is invalid, or starts with `http://` while
 * others are encrypted.
 */
export function resolveEndpoints(
  texts: readonly string[],
  tls: boolean,
): { readonly endpoints: readonly Endpoint[]; readonly secure: boolean } {
  if (texts.length === 0 || texts.length > ENDPOINTS_MAX) {
    throw invalidOption(
      `the number of endpoints must be 1 to ${ENDPOINTS_MAX}, not ${texts.length}`,
    );
  }
  const parsed = texts.map((text) => {
    const endpoint = parseEndpoint(text);
    if (endpoint === undefined) {
      throw invalidOption(
        `endpoint ${JSON.stringify(hideInValue(text).slice(0, TEXT_MAX))} must be host:port, with a port from 1 to 65535`,
      );
    }
    return endpoint;
  });
  const secure = tls || parsed.some(({ scheme }) => scheme === "https");
  const plain = parsed.find(({ scheme }) => scheme === "http");
  if (secure && plain !== undefined) {
    throw invalidOption(
      `endpoint http://${plain.endpoint} would not be encrypted, but the client uses TLS; remove http:// or use https://`,
    );
  }
  return { endpoints: [...new Set(parsed.map(({ endpoint }) => endpoint))], secure };
}

const ENDPOINTS_MAX = 64;
