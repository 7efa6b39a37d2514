/** `ClaimSeq`, the method that this package's client uses for sequence requests. */
import { epochParts } from "../../base/epoch.ts";
import { unreachable } from "../../base/invariant.ts";
import type {
  ClaimedAnswer,
  ClaimedBlocks,
  ClaimSeqRequest,
  ClaimSeqResponse,
} from "../../gen/tsoracle/node/v1/node.ts";
import { Status } from "../../grpc/core/status.ts";
import { BATCH_MAX } from "../../oracle/rules/batches.ts";
import type {
  ClaimAnswer,
  ClaimRefusal,
  ClaimRequest,
} from "../../oracle/rules/claims/commands.ts";
import type { Claims } from "../requests/claims.ts";
import { type Answer, type Failure, failed, ok, refusedBy } from "../shared/answer.ts";

/** The highest session ID or serial that can be stored. */
const NUMBER_MAX = BigInt(Number.MAX_SAFE_INTEGER);

export async function answerClaimSeq(
  claims: Claims,
  request: ClaimSeqRequest,
): Promise<Answer<ClaimSeqResponse>> {
  const problem = validateRequest(request);
  if (problem !== undefined) return failed(Status.INVALID_ARGUMENT, problem);
  const taken = await claims.take(request.requests.map(toClaimRequest));
  if (!taken.ok) return taken;
  return ok({ answers: taken.value.answers.map(toMessage), epoch: epochParts(taken.value.epoch) });
}

function validateRequest({ requests }: ClaimSeqRequest): string | undefined {
  if (requests.length < 1 || requests.length > BATCH_MAX.requests)
    return `a call has 1 to ${BATCH_MAX.requests} requests, got ${requests.length}`;
  for (const { claim, session } of requests) {
    if (session === undefined) continue;
    const { id, serial, done } = session;
    if (claim !== "")
      return `a request has a claim or a session, got claim ${JSON.stringify(claim)} and session ${id}`;
    for (const [name, number] of [["id", id] as const, ["serial", serial] as const])
      if (number < 1n || number > NUMBER_MAX)
        return `session ${name} ${number} outside [1, ${NUMBER_MAX}]`;
    if (done >= serial) return `session done ${done} must be below serial ${serial}`;
  }
  return undefined;
}

function toClaimRequest({ blocks, claim: name, sinceMs, session }: ClaimedBlocks): ClaimRequest {
  if (session !== undefined) {
    const { id, serial, done } = session;
    return { type: "session", blocks, id: Number(id), serial: Number(serial), done: Number(done) };
  }
  return {
    type: "claim",
    blocks,
    name,
    // Larger numbers cannot be stored. The clamped value is refused just as they would be.
    sinceMs: sinceMs === undefined ? undefined : Math.min(Number(sinceMs), Number.MAX_SAFE_INTEGER),
  };
}

function toMessage(answer: ClaimAnswer): ClaimedAnswer {
  if (answer.type === "granted")
    return { starts: [...answer.starts], wasKnown: answer.isRepeated, refusal: undefined };
  const { code, details: message }: Failure =
    answer.type === "refused"
      ? refusedBy(answer.refusal).failure
      : failed(...toStatus(answer.refusal)).failure;
  return { starts: [], wasKnown: false, refusal: { code, message } };
}

function toStatus(refusal: ClaimRefusal): readonly [Status, string] {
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
        `claims through ${formatDate(refusal.forgottenMs)} were forgotten, and this one may have had numbers: if it never had any, use a new claim`,
      ];
    case "claim-from-future":
      return [
        Status.INVALID_ARGUMENT,
        `since ${formatDate(refusal.sinceMs)} lies in the future: the latest is ${formatDate(refusal.latestMs)}`,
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

/** Formats a time in ISO 8601, or as a plain number if it is beyond the range of `Date`. */
function formatDate(ms: number): string {
  return ms <= 8.64e15 ? new Date(ms).toISOString() : `${ms}`;
}
