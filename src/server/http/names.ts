/**
 * Reads the key, the lease ID and the claim of a request. Anything ambiguous is refused, because a
 * misread name would allocate from another sequence, or allocate twice.
 */
import type { IncomingMessage } from "node:http";
import { CLAIM_BYTES_MAX } from "../../oracle/rules/limits.ts";
import { optional, text, u64, withLength } from "./fields.ts";
import { invalid, quote } from "./problem.ts";

/** Clients and proxies remove or resolve such segments, and not all in the same way. */
const UNSTABLE_SEGMENT = /(^|\/)(\.|%2e){0,2}(\/|$)/i;
/** A string of RFC 8941, section 3.3.3. */
const QUOTED = /^"((?:[ !#-[\]-~]|\\["\\])*)"$/;
/** Printable ASCII without quotes and commas. Proxies join repeated headers with commas. */
const BARE = /^[ !#-+\--~]*$/;
const LEASE_ID = u64("");

export function readKey(encoded: string): string {
  if (UNSTABLE_SEGMENT.test(encoded)) {
    throw invalid(
      `the key ${quote(encoded)} is empty, or has an empty, "." or ".." segment; if that is intended, write its slashes as %2F, and make sure that no proxy decodes the path`,
    );
  }
  try {
    // Node presents unescaped bytes as Latin-1.
    return decodeURIComponent(
      encoded.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`),
    );
  } catch {
    throw invalid(`the key ${quote(encoded)} is not percent-encoded UTF-8; write % as %25`);
  }
}

export function readLeaseId(id: string): bigint {
  if (!LEASE_ID.accepts(id)) {
    throw invalid(`the lease ID must be a decimal number below 2^64, but is ${quote(id)}`);
  }
  return BigInt(id);
}

/** The field for a claim that a header cannot carry. */
export const CLAIM_FIELD = optional(
  withLength(
    text(`The claim, instead of Idempotency-Key: 1 to ${CLAIM_BYTES_MAX} bytes of UTF-8.`),
    1,
    CLAIM_BYTES_MAX,
  ),
);

/** Returns the value of `Idempotency-Key`, if the request has that header and no other claim. */
export function readClaimHeader(
  { headersDistinct }: IncomingMessage,
  inBody: string | undefined,
): string | undefined {
  const headers = headersDistinct["idempotency-key"] ?? [];
  const [header] = headers;
  if (headers.length + (inBody === undefined ? 0 : 1) > 1) {
    throw invalid(
      'the request has several claims: send either one Idempotency-Key header or the field "claim"',
    );
  }
  return header === undefined ? undefined : readHeader(header);
}

/** Returns the claim of a request for numbers. */
export function readClaim(request: IncomingMessage, inBody: string | undefined): string {
  const claim = readClaimHeader(request, inBody) ?? inBody;
  if (claim === undefined) {
    throw invalid(
      "a request for numbers needs an Idempotency-Key header, because HTTP clients and proxies may send it twice; use the ID of the record that you are numbering, as in curl -X POST -H 'Idempotency-Key: order-1042'",
    );
  }
  const bytes = Buffer.byteLength(claim);
  if (bytes < 1 || bytes > CLAIM_BYTES_MAX) {
    throw invalid(`the claim is ${bytes} bytes long, but must be 1 to ${CLAIM_BYTES_MAX} bytes`);
  }
  return claim;
}

function readHeader(value: string): string {
  if (BARE.test(value)) return value;
  const quoted = QUOTED.exec(value)?.[1];
  if (quoted !== undefined) return quoted.replace(/\\(.)/g, "$1");
  throw invalid(
    `Idempotency-Key ${quote(value)} must be one value in printable ASCII, and in double quotes if it contains a comma; send any other claim as the field "claim" instead`,
  );
}
