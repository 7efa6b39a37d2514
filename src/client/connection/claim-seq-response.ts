/**
 * Answers of `ClaimSeq`. The usual ones are not decoded by the generated code: a call may have a
 * thousand.
 */
import { hasAt, varintAt } from "../../base/encoding/octets.ts";
import { type ClaimedAnswer, ClaimSeqResponse } from "../../gen/tsoracle/node/v1/node.ts";

/** Field tags. */
const TAG = { answer: 0x0a, starts: 0x0a };

/** What followed the answers in the last message. */
let latest: { readonly octets: Uint8Array; readonly rest: ClaimSeqResponse } | undefined;

/** A response in which each request was granted one new block. */
export class FreshBlocks implements ClaimSeqResponse {
  /** The first value of each block: most readers need no object around it. */
  readonly starts: readonly bigint[];
  readonly epoch: ClaimSeqResponse["epoch"];
  #answers: ClaimedAnswer[] | undefined;

  constructor(starts: readonly bigint[], epoch: ClaimSeqResponse["epoch"]) {
    this.starts = starts;
    this.epoch = epoch;
  }

  get answers(): ClaimedAnswer[] {
    this.#answers ??= this.starts.map((start) => ({
      starts: [start],
      wasKnown: false,
      refusal: undefined,
    }));
    return this.#answers;
  }
}

/** @throws as the generated code does, for octets that are no such message */
export function decodeClaimSeq(octets: Uint8Array): ClaimSeqResponse {
  const starts: bigint[] = [];
  let at = 0;
  while (octets[at] === TAG.answer) {
    const from = at + 4;
    const length = octets[at + 3] ?? 0;
    const start = varintAt(octets, from, length);
    // one granted block, and nothing else
    if (start < 0 || octets[at + 1] !== length + 2 || octets[at + 2] !== TAG.starts)
      return ClaimSeqResponse.decode(octets);
    starts.push(BigInt(start));
    at = from + length;
  }
  const rest = restOf(octets, at);
  return rest.answers.length === 0
    ? new FreshBlocks(starts, rest.epoch)
    : ClaimSeqResponse.decode(octets);
}

/** All answers of one leadership end alike. */
function restOf(octets: Uint8Array, at: number): ClaimSeqResponse {
  if (latest?.octets.length !== octets.length - at || !hasAt(octets, at, latest.octets)) {
    const own = new Uint8Array(octets.subarray(at));
    latest = { octets: own, rest: ClaimSeqResponse.decode(own) };
  }
  return latest.rest;
}
