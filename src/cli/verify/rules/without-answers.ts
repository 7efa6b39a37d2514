/** Determines which requests a server must answer, and reports guarantees that lack responses. */

import { RUST_WORDS } from "../../../lib/base/protocol-wording.ts";
import { Status } from "../../../lib/grpc/core/status.ts";
import { GRANT_COUNT_MAX } from "../../../oracle/rules/timestamp.ts";
import { type Call, type Finding, methodName, type PublicMethod } from "./history.ts";

/** The methods that each guarantee covers. `answers` covers every method that was called. */
const METHODS: Readonly<Record<string, readonly PublicMethod[]>> = {
  order: ["getTs"],
  leaders: ["getTs"],
  sequences: ["getSeq"],
  batches: ["getSeqBatch"],
  leases: ["acquireLease", "renewLease", "releaseLease"],
  frontier: ["getSafeFrontier", "getCurrentMaxSafe"],
};

/**
 * A guarantee holds only if each of its methods has answered a valid request. Refusals of invalid
 * requests do not count, because a proxy might forward those and drop every successful response.
 */
export function requireAnswers(found: Finding, calls: readonly Call[]): Finding {
  if (found.result !== "holds") return found;
  const { name, evidence } = found;
  const isOfAll = name === "answers";
  const valid = calls.filter((call) => expectedStatus(call) === Status.OK);
  const methods = isOfAll ? new Set(valid.map(({ method }) => method)) : (METHODS[name] ?? []);
  const silent = [...methods]
    .filter(
      (method) => !valid.some((call) => call.method === method && call.reply.type === "answer"),
    )
    .map((method) => ({ method, ...withoutAnswers(name, calls, [method]) }))
    .filter(({ result }) => !isOfAll || result !== "absent");
  if (silent.length === 0) return found;
  const reasons = silent.map((each) => `${methodName(each.method)}: ${each.evidence}`);
  return {
    ...found,
    result: silent.some(({ result }) => result === "unchecked") ? "unchecked" : "absent",
    evidence: [...reasons, evidence].join("; "),
  };
}

/** Returns the finding for a guarantee without responses, based on the last refusal. */
export function withoutAnswers(
  name: string,
  calls: readonly Call[],
  methods: readonly PublicMethod[],
): Finding {
  // A server that lacks a method may refuse it without validating the request.
  const last = calls.findLast(
    (call) =>
      methods.includes(call.method) &&
      call.reply.type !== "answer" &&
      (expectedStatus(call) === Status.OK || isUnimplemented(call)),
  );
  const reply = last?.reply;
  const isAbsent =
    reply?.type === "status" &&
    (reply.code === Status.UNIMPLEMENTED || reply.details.includes(RUST_WORDS.inactiveFormat));
  const reason = reply === undefined || reply.type === "answer" ? "not asked" : reply.details;
  return {
    name,
    result: isAbsent ? "absent" : "unchecked",
    evidence: isAbsent ? `not offered by the servers: ${reason}` : `no answer: ${reason}`,
    violations: [],
  };
}

function isUnimplemented({ reply }: Call): boolean {
  return reply.type === "status" && reply.code === Status.UNIMPLEMENTED;
}

const TEXT_BYTES_MAX = 128;

/** Returns the status that a leader must return for a request, regardless of its state. */
export function expectedStatus(call: Call): Status {
  const isRight = (): boolean => {
    switch (call.method) {
      case "getTs":
        return call.request.count >= 1 && call.request.count <= GRANT_COUNT_MAX;
      case "getSeq":
        return isBlock(call.request);
      case "getSeqBatch": {
        const { entries } = call.request;
        const keys = new Set(entries.map(({ key }) => key));
        return entries.length > 0 && keys.size === entries.length && entries.every(isBlock);
      }
      case "acquireLease":
        return fits(call.request.holder.length) && call.request.ttlMs > 0n;
      default:
        return true;
    }
  };
  if (call.method === "renewLease" && call.request.leaseId === 0n) return Status.NOT_FOUND;
  return isRight() ? Status.OK : Status.INVALID_ARGUMENT;
}

/** This command uses only ASCII keys, so a key's length is its size in bytes. */
function isBlock({ key, count }: { readonly key: string; readonly count: number }): boolean {
  return fits(key.length) && count > 0;
}

function fits(bytes: number): boolean {
  return bytes >= 1 && bytes <= TEXT_BYTES_MAX;
}
