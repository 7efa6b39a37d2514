/** The client's bearer token: its validation, and the endpoints that may receive it. */

import { types } from "node:util";
import { invalidOption, isError } from "../../lib/base/errors.ts";
import type { Field } from "../../lib/grpc/core/service.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import { isLoopback } from "../../lib/net/loopback.ts";
import { runDetached } from "../../lib/platform/context.ts";

/** A token, or a function that returns the current one. */
export type TokenSource = string | (() => string);

export const TOKEN_LENGTH_MAX = 4_096;

/** The syntax of a bearer token (RFC 6750, 2.1). */
const FORM = /^[A-Za-z0-9._~+/-]+=*$/;

/**
 * Returns the token without the white space around it, such as the line ending of a file.
 * @throws OracleError TSO_INVALID_OPTION that mentions `source`, but never the value.
 */
export function parseToken(source: string, value: unknown): string {
  if (typeof value !== "string") {
    throw invalidOption(`${source} must be a string, not ${describeType(value)}`);
  }
  const token = value.trim();
  if (token === "") throw invalidOption(`${source} is empty`);
  if (token.length > TOKEN_LENGTH_MAX) {
    throw invalidOption(`${source} is longer than ${TOKEN_LENGTH_MAX} characters`);
  }
  if (token.startsWith("sha256:")) {
    throw invalidOption(`${source} is a hash, which belongs in the access file: pass the token`);
  }
  if (!FORM.test(token)) {
    throw invalidOption(
      `${source} must be only the token, without "Bearer": letters, digits and -._~+/=`,
    );
  }
  return token;
}

/**
 * Checks the endpoints of a client that has a token but no TLS.
 * @param remedy Names the options that enable TLS or waive it.
 * @throws OracleError TSO_INVALID_OPTION if the token would leave this machine.
 */
export function requireLoopback(endpoints: readonly Endpoint[], remedy: string): void {
  const exposed = endpoints.find((endpoint) => !isLoopback(endpoint));
  if (exposed !== undefined) {
    throw invalidOption(`the token would be sent to ${exposed} without TLS: ${remedy}`);
  }
}

/** Whether an endpoint that is known only from a leader hint may receive the token. */
export function mayFollowHint(endpoint: Endpoint, isSecure: boolean): boolean {
  // With this variable, Node accepts any certificate.
  const isVerified = isSecure && process.env["NODE_TLS_REJECT_UNAUTHORIZED"] !== "0";
  return isVerified || isLoopback(endpoint);
}

/**
 * Returns a function that gives the request headers for the current token. The array changes only
 * with the token, because a channel caches the encoded headers by its identity.
 *
 * That function throws if `source` fails or returns an invalid token.
 */
export function createTokenHeaders(source: TokenSource): () => readonly Field[] {
  let last: unknown;
  let headers: readonly Field[] | undefined;
  return () => {
    const current = typeof source === "string" ? source : callSource(source);
    if (headers === undefined || current !== last) {
      const token = parseToken("the result of the token function", current);
      headers = [["authorization", `Bearer ${token}`]];
      last = current;
    }
    return headers;
  };
}

function callSource(source: () => unknown): unknown {
  try {
    // A request can carry the calls of many callers, so the token must not depend on one.
    const token = runDetached(source);
    // An async function is refused, and its rejection must not end the process.
    if (types.isPromise(token)) token.catch(() => undefined);
    return token;
  } catch (error) {
    // The message is omitted, because it may quote the token, as those of `JSON.parse` do.
    throw invalidOption(`the token function threw ${nameThrown(error)}`);
  }
}

function describeType(value: unknown): string {
  if (types.isPromise(value)) return "a promise";
  return value === null ? "null" : typeof value;
}

function nameThrown(thrown: unknown): string {
  if (!isError(thrown)) return "a value";
  return String("code" in thrown ? thrown.code : thrown.name);
}
