/** Checks the guarantees of each response and each node: statuses, fields and leader hints. */

import { NOT_LEADER } from "../../../lib/base/protocol-wording.ts";
import { Status, statusName } from "../../../lib/grpc/core/status.ts";
import type { Endpoint } from "../../../lib/net/endpoint.ts";
import { counted } from "../../../lib/platform/format.ts";
import type { Facts } from "./facts.ts";
import { readHint } from "./hint.ts";
import {
  type Call,
  type CallOf,
  type Finding,
  finding,
  formatRequest,
  type History,
} from "./history.ts";
import { expectedStatus } from "./without-answers.ts";

/** Statuses with which a node, or a proxy in front of it, may refuse any request. */
const ALWAYS_ALLOWED: ReadonlySet<number> = new Set([
  Status.CANCELLED,
  Status.DEADLINE_EXCEEDED,
  Status.RESOURCE_EXHAUSTED,
  Status.UNAVAILABLE,
  Status.UNIMPLEMENTED,
  Status.PERMISSION_DENIED,
  Status.UNAUTHENTICATED,
]);
/** Additional statuses that are allowed for a valid request that the node failed to execute. */
const FAILURES: ReadonlySet<number> = new Set([
  Status.UNKNOWN,
  Status.ABORTED,
  Status.OUT_OF_RANGE,
  Status.INTERNAL,
]);

/** Checks that invalid requests get the correct status and valid ones a complete response. */
export function verifyAnswers({ malformed }: Facts, { calls }: History): Finding {
  const violations = malformed.map(({ call, detail }) => `${call.endpoint} ${detail}`);
  const refused = new Set<string>();
  /** Failed calls by kind, with the first one's details if the failure may be unexpected. */
  const failures = new Map<string, { readonly count: number; readonly text: string }>();
  let answers = 0;
  for (const call of calls) {
    const { endpoint, reply } = call;
    const due = expectedStatus(call);
    const code = reply.type === "status" ? reply.code : Status.OK;
    if (
      reply.type === "lost" ||
      ALWAYS_ALLOWED.has(code) ||
      (due === Status.OK && FAILURES.has(code))
    ) {
      const name = reply.type === "status" ? statusName(code) : describeLoss(reply);
      const text = FAILURES.has(code) && reply.type === "status" ? ` (${reply.details})` : "";
      const { count, text: first } = failures.get(name) ?? { count: 0, text };
      failures.set(name, { count: count + 1, text: first });
      continue;
    }
    if (code === due) {
      if (due === Status.OK) answers += 1;
      else refused.add(formatRequest(call));
    } else if (!isStateful(call)) {
      violations.push(
        `${endpoint} answered ${formatRequest(call)} with ${statusName(code)} instead of ${statusName(due)}`,
      );
    }
  }
  const others = [...failures].map(
    ([name, { count, text }]) => `; ${name}: ${counted(count, "call")}${text}`,
  );
  return finding(
    "answers",
    violations,
    `${counted(answers, "valid response")}, ${counted(refused.size, "kind")} of invalid requests refused with the correct status${others.join("")}`,
  );
}

function describeLoss(reply: Call["reply"]): string {
  return reply.type === "lost" && !reply.sent ? "no connection" : "no answer";
}

/**
 * Whether the status depends on more than the request, such as leadership, existing leases or the
 * server's limit on block size.
 */
function isStateful({ method, request, reply }: Call): boolean {
  if (reply.type !== "status") return false;
  if (reply.code === Status.FAILED_PRECONDITION) return true;
  return (
    (method === "renewLease" && reply.code === Status.NOT_FOUND && request.leaseId !== 0n) ||
    (method === "getSeq" && reply.code === Status.INVALID_ARGUMENT && request.count > 1)
  );
}

/** Checks that each node either serves or returns a leader hint that clients can follow. */
export function verifyNodes(_: Facts, { calls, endpoints }: History): Finding {
  const violations = new Set<string>();
  const parts = new Map<string, Endpoint[]>();
  let isComplete = true;
  const byNode = new Map<Endpoint, Call[]>(endpoints.map((endpoint) => [endpoint, []]));
  for (const call of calls) {
    const ofNode = byNode.get(call.endpoint);
    if (ofNode === undefined) byNode.set(call.endpoint, [call]);
    else ofNode.push(call);
  }
  for (const [endpoint, asked] of byNode) {
    for (const each of asked) {
      const fault = refusalFault(each);
      if (fault !== undefined) violations.add(`${endpoint} ${fault}`);
    }
    const last = asked.findLast(
      (call): call is CallOf<"getTs"> =>
        call.method === "getTs" && expectedStatus(call) === Status.OK,
    );
    const part = describeRole(last?.reply);
    if (part.isUnknown && endpoints.includes(endpoint)) isComplete = false;
    parts.set(part.text, [...(parts.get(part.text) ?? []), endpoint]);
  }
  const evidence = [...parts].map(([text, nodes]) => `${nodes.join(", ")}: ${text}`).join("; ");
  const found = finding("nodes", [...violations], evidence);
  return found.result === "holds" && !isComplete ? { ...found, result: "unchecked" } : found;
}

function describeRole(reply: CallOf<"getTs">["reply"] | undefined): {
  readonly text: string;
  readonly isUnknown: boolean;
} {
  if (reply === undefined) return { text: "not asked", isUnknown: true };
  if (reply.type === "answer") return { text: "leads", isUnknown: false };
  if (reply.type === "lost" || reply.code !== Status.FAILED_PRECONDITION) {
    return { text: reply.details, isUnknown: true };
  }
  const hint = readHint(reply.hint);
  return {
    text: hint.endpoint === undefined ? "knows no leader" : `refers to ${hint.endpoint}`,
    isUnknown: false,
  };
}

/** Returns the protocol violation in a non-leader's refusal, if any. */
function refusalFault({ method, reply }: Call): string | undefined {
  if (reply.type !== "status" || reply.code !== Status.FAILED_PRECONDITION) return undefined;
  // GetTs may omit the trailer, and Rust servers also omit it for lease calls.
  if (reply.hint === undefined && reply.details === NOT_LEADER && method.startsWith("getSeq")) {
    return `refused ${method} as "not leader" without the leader-hint trailer`;
  }
  return readHint(reply.hint).fault;
}
