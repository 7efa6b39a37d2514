/** `ClaimSeq`, with which our client asks for all numbers. Like GetSeq, it waits for no promise. */
import type { ClaimedBlocks, ClaimSeqRequest } from "../../gen/tsoracle/node/v1/node.ts";
import type { UnaryMethod } from "../../grpc/core/service.ts";
import { Status } from "../../grpc/core/status.ts";
import type { ClaimRequest } from "../../oracle/rules/claims/commands.ts";
import type { Serving } from "../requests/serving.ts";
import { invalid } from "../shared/answer.ts";
import { readClaimSeq } from "./claim-request.ts";
import { encodeAnswers } from "./claim-response.ts";

const REQUESTS_MAX = 1_024;
/** Of the numbers of sessions. Larger ones cannot be stored. */
const NUMBER_MAX = BigInt(Number.MAX_SAFE_INTEGER);

export function claimSeqMethod(path: string, serving: Serving): UnaryMethod {
  const meter = serving.measures.meterOf(path);
  return {
    path,
    handle: (bytes, call) => {
      serving.counters.requests += 1;
      const received = readClaimSeq(bytes);
      if (received.type === "malformed") return meter.fail(call, invalid(received.reason));
      meter.requests += 1;
      const { request } = received;
      const flaw = "asked" in request ? flawOfCount(request.asked.length) : flawOf(request);
      if (flaw !== undefined) return meter.fail(call, invalid(flaw));
      serving.claims.submit({
        asked: "asked" in request ? request.asked : request.requests.map(requestOf),
        settle: (answer) => {
          if (!answer.ok) return meter.fail(call, answer.failure);
          const { outcome, leadership } = answer.value;
          meter.reply(call, encodeAnswers(outcome, leadership.epoch));
        },
        reject: (error) =>
          meter.fail(call, { code: Status.INTERNAL, details: serving.reportBug(error) }),
      });
    },
  };
}

function flawOfCount(count: number): string | undefined {
  return count < 1 || count > REQUESTS_MAX
    ? `a call has 1 to ${REQUESTS_MAX} requests, got ${count}`
    : undefined;
}

function flawOf({ requests }: ClaimSeqRequest): string | undefined {
  const flaw = flawOfCount(requests.length);
  if (flaw !== undefined) return flaw;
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

function requestOf({ blocks, claim: name, sinceMs, session }: ClaimedBlocks): ClaimRequest {
  if (session !== undefined) {
    const { id, serial, done } = session;
    return { type: "session", blocks, id: Number(id), serial: Number(serial), done: Number(done) };
  }
  return {
    type: "claim",
    blocks,
    name,
    // larger numbers cannot be stored, and are refused all the same
    sinceMs: sinceMs === undefined ? undefined : Math.min(Number(sinceMs), Number.MAX_SAFE_INTEGER),
  };
}
