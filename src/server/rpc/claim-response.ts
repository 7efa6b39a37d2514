/** Answers of `ClaimSeq`. The usual ones are encoded by hand: a call may have a thousand. */

import { enlarged, putVarint } from "../../base/encoding/octets.ts";
import { type Epoch, epochParts } from "../../base/epoch.ts";
import { unreachable } from "../../base/invariant.ts";
import { type ClaimedAnswer, ClaimSeqResponse } from "../../gen/tsoracle/node/v1/node.ts";
import { Status } from "../../grpc/core/status.ts";
import type {
  ClaimAnswer,
  ClaimOutcome,
  ClaimRefusal,
} from "../../oracle/rules/claims/commands.ts";
import { AllGranted } from "../../oracle/rules/claims/together.ts";
import { type Failure, failed, refusedBy } from "../shared/answer.ts";

/** Field tags. */
const TAG = { answer: 0x0a, starts: 0x0a, wasKnown: 0x10 };
/** Of a granted block: two lengths, a number of ten octets at most, and what is around them. */
const ANSWER_OCTETS_MAX = 16;
const SAFE_MAX = BigInt(Number.MAX_SAFE_INTEGER);

/** Every answer is written here first, so it grows to the longest one. */
let octets = new Uint8Array(16_384);
let at = 0;
/** Of the last answer. Most are as long: a view takes longer than encoding one. */
let view = octets;
let latest: { readonly epoch: Epoch; readonly end: Uint8Array } | undefined;

/** Encodes as the generated code does. The returned view is valid until the next call. */
export function encodeAnswers(
  outcome: Extract<ClaimOutcome, { readonly type: "claimed" }>,
  epoch: Epoch,
): Uint8Array {
  at = 0;
  if (!(outcome instanceof AllGranted) || !appendAll(outcome))
    for (const answer of outcome.answers) appendEach(answer);
  append(endOf(epoch));
  if (view.length !== at || view.buffer !== octets.buffer) view = octets.subarray(0, at);
  return view;
}

/** All answers of one leadership end alike. */
function endOf(epoch: Epoch): Uint8Array {
  if (latest?.epoch !== epoch) {
    const end = ClaimSeqResponse.encode({ answers: [], epoch: epochParts(epoch) }).finish();
    latest = { epoch, end };
  }
  return latest.end;
}

/** Returns false, and appends nothing, for values beyond the safe integers. */
function appendAll({ first, count, length }: AllGranted): boolean {
  if (first + BigInt(count * length) > SAFE_MAX) return false;
  makeRoom(length * ANSWER_OCTETS_MAX);
  const start = Number(first);
  for (let index = 0; index < length; index++) appendStart(start + index * count, false);
  return true;
}

function appendEach(answer: ClaimAnswer): void {
  makeRoom(ANSWER_OCTETS_MAX);
  if (answer.type === "granted" && answer.starts.length === 1) {
    const start = Number(answer.starts[0]);
    if (Number.isSafeInteger(start)) return appendStart(start, answer.isRepeated);
  }
  const bytes = ClaimSeqResponse.encode({ answers: [messageOf(answer)], epoch: undefined });
  append(bytes.finish());
}

/** The answer with one block. */
function appendStart(start: number, isRepeated: boolean): void {
  const from = at + 4;
  octets[at] = TAG.answer;
  octets[at + 2] = TAG.starts;
  at = putVarint(octets, from, start);
  octets[from - 1] = at - from;
  if (isRepeated) {
    octets[at++] = TAG.wasKnown;
    octets[at++] = 1;
  }
  octets[from - 3] = at - from + 2;
}

function append(bytes: Uint8Array): void {
  makeRoom(bytes.length);
  octets.set(bytes, at);
  at += bytes.length;
}

function makeRoom(length: number): void {
  if (at + length > octets.length) octets = enlarged(octets, at + length);
}

function messageOf(answer: ClaimAnswer): ClaimedAnswer {
  if (answer.type === "granted")
    return { starts: [...answer.starts], wasKnown: answer.isRepeated, refusal: undefined };
  const { code, details: message }: Failure =
    answer.type === "refused"
      ? refusedBy(answer.refusal).failure
      : failed(...statusOf(answer.refusal)).failure;
  return { starts: [], wasKnown: false, refusal: { code, message } };
}

function statusOf(refusal: ClaimRefusal): readonly [Status, string] {
  switch (refusal.reason) {
    case "invalid-claim":
      return [Status.INVALID_ARGUMENT, `a claim has 1 to ${refusal.max} bytes of UTF-8`];
    case "claim-differs": {
      const { key, first, count } = refusal;
      return [
        Status.ALREADY_EXISTS,
        `this claim has ${count} of ${JSON.stringify(key)} from ${first} on: ask for the same again`,
      ];
    }
    case "claim-undated":
      return [
        Status.INVALID_ARGUMENT,
        "this server forgets old claims, so each needs `since`: a time at which nobody had asked with it yet",
      ];
    case "claim-too-old":
      return [
        Status.OUT_OF_RANGE,
        `claims through ${dateOf(refusal.forgottenMs)} were forgotten, and this one may have had numbers: if it never had any, use a new claim`,
      ];
    case "claim-from-future":
      return [
        Status.INVALID_ARGUMENT,
        `since ${dateOf(refusal.sinceMs)} lies in the future: the latest is ${dateOf(refusal.latestMs)}`,
      ];
    case "claim-limit":
      return [
        Status.RESOURCE_EXHAUSTED,
        `there are ${refusal.limit} claims; raise the limit with --claims-max, or let old ones be forgotten with --claim-retention`,
      ];
    case "answer-limit":
      return [Status.RESOURCE_EXHAUSTED, `overloaded: ${refusal.limit} answers are kept already`];
    case "session-limit":
      return [Status.RESOURCE_EXHAUSTED, `overloaded: there are ${refusal.limit} sessions`];
    case "unknown-session":
      return [Status.NOT_FOUND, `unknown session ${refusal.id}`];
    case "serial-done":
      return [
        Status.OUT_OF_RANGE,
        `the answers through request ${refusal.done} were forgotten, and this is ${refusal.serial}`,
      ];
    case "claims-off":
      return [Status.INTERNAL, "no settings for claims are on record"];
    default:
      return unreachable(refusal);
  }
}

/** As ISO 8601; only the number where that has no date. */
function dateOf(ms: number): string {
  return ms <= 8.64e15 ? new Date(ms).toISOString() : `${ms}`;
}
