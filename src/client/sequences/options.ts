/**
 * The options of `getSeq` and `getSeqBatch`. Arguments that are meant as a claim and would be
 * ignored are refused: the call would succeed, and its retry would take a second number.
 */

import { distance } from "fastest-levenshtein";
import type { OracleError } from "../../base/errors.ts";
import { CLAIM_BYTES_MAX } from "../../oracle/rules/limits.ts";
import {
  type OptionNames,
  warnOfUndefinedClaim,
  warnOfUnknownOptions,
} from "../../unknown-options.ts";
import { type BlockRequest, checkWellFormed, invalid } from "../arguments.ts";
import { CALL_OPTIONS, type CallOptions } from "../limits.ts";

/** Options of calls for values of sequences. */
export interface ClaimOptions {
  /**
   * Text of 1 to 256 bytes that stands for what the values are for, such as an order's id. Every
   * call with the same key, count and claim returns the same values, also from other processes.
   */
  readonly claim?: string | undefined;
  /**
   * A time at which nobody had asked with this claim yet, such as the order's date. Needed where
   * the server forgets old claims.
   */
  readonly since?: Date | number | undefined;
}

/** Options of `getSeq` and `getSeqBatch`. */
export interface SequenceOptions extends CallOptions, ClaimOptions {}

const OPTIONS: OptionNames<SequenceOptions> = { ...CALL_OPTIONS, claim: true, since: true };
const REQUEST_FIELDS: OptionNames<BlockRequest> = { key: true, count: true };
const USAGE = {
  getSeq: "getSeq(key, count, { claim })",
  getSeqBatch: "getSeqBatch(requests, { claim })",
} as const;

/** @throws OracleError TSO_INVALID_ARGUMENT if `options` would lose a claim. */
export function checkSequenceOptions(
  method: keyof typeof USAGE,
  options: SequenceOptions | undefined,
): void {
  if (["string", "number", "bigint"].includes(typeof options)) {
    const shown = JSON.stringify(String(options).slice(0, 40));
    throw lostClaim(method, `the options must be an object, not the ${typeof options} ${shown}`);
  }
  if (typeof options !== "object" || options === null) return;
  if (options.claim === undefined) {
    const name = findClaimField(options, OPTIONS, undefined);
    if (name !== undefined) throw lostClaim(method, `${name} is not an option`);
  }
  warnOfUndefinedClaim(method, options);
  warnOfUnknownOptions(method, options, OPTIONS);
}

/** @throws OracleError TSO_INVALID_ARGUMENT if a request has another claim than the whole batch. */
export function checkBatchFields(requests: readonly BlockRequest[], claim: unknown): void {
  for (const request of requests) {
    const name = findClaimField(request, REQUEST_FIELDS, claim);
    // With a claim for the whole batch, a misspelled field loses nothing.
    if (name !== undefined && (claim === undefined || "claim" in request))
      throw lostClaim(
        "getSeqBatch",
        `the request for ${JSON.stringify(request.key)} has the field ${name}, but a batch has one claim for all its requests`,
      );
    warnOfUnknownOptions("a request of getSeqBatch", request, REQUEST_FIELDS);
  }
}

/**
 * Returns the claim and its date as a request carries them.
 * @throws OracleError TSO_INVALID_ARGUMENT, naming the option and its range.
 */
export function resolveClaim({ claim, since }: ClaimOptions): {
  readonly claim: string;
  readonly sinceMs: bigint | undefined;
} {
  if (claim === undefined)
    throw invalid(`since ${since} is only for a call with a claim: ${USAGE.getSeq}`);
  if (typeof claim !== "string") throw invalid(`claim ${claim} must be a string`);
  const bytes = claim.length > CLAIM_BYTES_MAX ? claim.length : Buffer.byteLength(claim);
  if (bytes < 1 || bytes > CLAIM_BYTES_MAX)
    throw invalid(`a claim of ${bytes} bytes must have 1 to ${CLAIM_BYTES_MAX}`);
  checkWellFormed("claim", claim);
  if (since === undefined) return { claim, sinceMs: undefined };
  const ms = Number(since);
  if (!Number.isSafeInteger(ms) || ms < 0)
    throw invalid(
      `since ${since} must be a Date or ms since 1970, 0 to ${Number.MAX_SAFE_INTEGER}`,
    );
  return { claim, sinceMs: BigInt(ms) };
}

/** An unknown field that is meant as a claim, and has a value other than `claim`. */
function findClaimField(fields: object, known: object, claim: unknown): string | undefined {
  return Object.keys(fields).find((name) => {
    if (Object.hasOwn(known, name) || !resemblesClaim(name)) return false;
    const value: unknown = Reflect.get(fields, name);
    return value !== undefined && value !== claim;
  });
}

function resemblesClaim(name: string): boolean {
  const word = name.toLowerCase().replace(/[\s_-]/g, "");
  if (/^x?idempoten(t|ce|cy)(id|key|token)?$/.test(word)) return true;
  const stem = word.replace(/(id|key|name|token)$/, "");
  return distance(stem, "claim") <= 1 || [...stem].sort().join("") === "acilm"; // swapped letters
}

function lostClaim(method: keyof typeof USAGE, problem: string): OracleError {
  return invalid(`${problem}: write ${USAGE[method]}`);
}
