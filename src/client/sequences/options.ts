/**
 * Refuses the arguments of `getSeq` and `getSeqBatch` with which a caller believes to pass a claim
 * and does not. Such a call would succeed, and its retry would take a second number.
 */
import { distance } from "fastest-levenshtein";
import { OracleError } from "../../base/errors.ts";
import {
  type OptionNames,
  warnOfUndefinedClaim,
  warnOfUnknownOptions,
} from "../../unknown-options.ts";
import type { BlockRequest } from "../arguments.ts";
import { CALL_OPTIONS, type CallOptions } from "../limits.ts";
import type { ClaimOptions } from "./claimed-blocks.ts";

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
  return new OracleError("TSO_INVALID_ARGUMENT", `${problem}: write ${USAGE[method]}`);
}
