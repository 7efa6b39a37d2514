/**
 * What a failed attempt means, so what a client may do next: the statuses of `docs/reference/grpc.md` from
 * the client's side. Pure.
 */
import type { Epoch } from "../../base/epoch.ts";
import { type ErrorCode, OracleError } from "../../base/errors.ts";
import { Status, statusName } from "../../grpc/core/status.ts";
import type { Endpoint } from "../../net/endpoint.ts";
import type { AdminMessages, LossReason, Method, Reply } from "../connection/transport.ts";

/**
 * Whether a request that may have been applied can be sent again. "read": yes, it changes nothing.
 * "repeatable": yes, applying it twice has the effect of applying it once. "once": no.
 */
export type Repeats = "read" | "repeatable" | "once";

const ADMIN_REPEATS: Readonly<Record<keyof AdminMessages, Repeats>> = {
  status: "read",
  peekSeq: "read",
  listSeqs: "read",
  listClaims: "read",
  copyState: "read",
  initSeq: "once", // a second attempt is refused if the sequence was used after the first
  ensureSeq: "repeatable",
};

export const REPEATS: Readonly<Record<Method, Repeats>> = {
  ...ADMIN_REPEATS,
  getTs: "read", // timestamps that no caller receives are only holes in the order
  getCurrentMaxSafe: "read",
  getSafeFrontier: "read",
  getSeq: "once",
  getSeqBatch: "once",
  claimSeq: "repeatable", // the claims have the blocks that an earlier request took
  openSession: "read", // a session that no client knows ends by itself
  closeSession: "repeatable",
  acquireLease: "repeatable", // the holder gets the lease that it has for that holder epoch
  renewLease: "repeatable",
  releaseLease: "repeatable",
};

export type Verdict =
  /**
   * The node does not lead, and did nothing. `hint` is the leader-hint trailer, undefined where the
   * answer had none.
   */
  | { readonly type: "not-leader"; readonly hint: Uint8Array | undefined }
  /** The node answered as the leader of `epoch`, but a later epoch is known: it was deposed. */
  | { readonly type: "stale"; readonly epoch: Epoch }
  /** There was no usable answer. */
  | {
      readonly type: "lost";
      readonly reason: LossReason;
      readonly detail: string;
      readonly mayBeApplied: boolean;
    }
  /** The node reported a failure, or broke the contract. Another node may work. */
  | {
      readonly type: "failed";
      readonly reason: "transport" | "decode_error";
      readonly detail: string;
      readonly mayBeApplied: boolean;
    }
  /** The node did nothing, and every node would refuse the same. */
  | { readonly type: "final"; readonly error: OracleError };

type StatusReply = Extract<Reply<unknown>, { type: "status" }>;

/** A final status for a method of `AdminMessages`. The caller decides what it means. */
export class AdminRefusal extends OracleError {
  readonly reply: StatusReply;

  constructor(endpoint: Endpoint, reply: StatusReply) {
    super("TSO_SERVER_ERROR", `${endpoint}: ${reply.details} (${statusName(reply.code)})`);
    this.reply = reply;
  }
}

/**
 * Whether a reply to a method of `AdminMessages` shows that its sender leads. Unlike other replies,
 * these need not contain an epoch. Every node answers `status`.
 */
export function isFromLeader(method: Method, reply: Reply<unknown>): boolean {
  if (!(method in ADMIN_REPEATS) || method === "status") return false;
  return reply.type === "answer" || (reply.type === "status" && reply.code === Status.NOT_FOUND);
}

export function judge(
  method: Method,
  endpoint: Endpoint,
  reply: Exclude<Reply<unknown>, { type: "answer" }>,
): Verdict {
  const isRead = REPEATS[method] === "read";
  if (reply.type === "lost") {
    const { reason, details: detail, sent } = reply;
    return { type: "lost", reason, detail, mayBeApplied: sent && !isRead };
  }
  // Nodes send the trailer only with "not leader", which they answer before they do anything.
  if (reply.code === Status.FAILED_PRECONDITION && reply.hint !== undefined)
    return { type: "not-leader", hint: reply.hint };
  const code = definiteCode(method, reply.code, reply.details);
  // The command has no caller that could slow down, so it waits for the end of an overload.
  if (method in ADMIN_REPEATS && reply.code !== Status.UNAVAILABLE)
    return code === "TSO_OVERLOADED"
      ? { type: "lost", reason: "transport", detail: reply.details, mayBeApplied: false }
      : { type: "final", error: new AdminRefusal(endpoint, reply) };
  if (code !== undefined) {
    const hint = reply.code === Status.UNIMPLEMENTED && method === "claimSeq" ? WITHOUT_CLAIMS : "";
    return { type: "final", error: new OracleError(code, `${endpoint}: ${reply.details}${hint}`) };
  }
  const detail = `${reply.details} (${statusName(reply.code)})`;
  const mayBeApplied = !isRead;
  switch (reply.code) {
    // Without the trailer, and of a read: its only precondition is that the node leads.
    case Status.FAILED_PRECONDITION:
      return { type: "not-leader", hint: undefined };
    case Status.DEADLINE_EXCEEDED:
      return { type: "lost", reason: "deadline_exceeded", detail, mayBeApplied };
    case Status.UNAVAILABLE:
    case Status.CANCELLED:
      return { type: "lost", reason: "transport", detail, mayBeApplied };
    default:
      return { type: "failed", reason: "transport", detail, mayBeApplied };
  }
}

const WITHOUT_CLAIMS = "; this server takes no claims, and nothing was granted";

/** The error for a status which proves that nothing was done; `undefined` for any other status. */
function definiteCode(method: Method, code: number, details: string): ErrorCode | undefined {
  if (method === "openSession" && !MAY_PASS.has(code)) return "TSO_SERVER_ERROR";
  switch (code) {
    case Status.INVALID_ARGUMENT:
      return "TSO_INVALID_ARGUMENT";
    case Status.RESOURCE_EXHAUSTED:
      return details.startsWith("overloaded") ? "TSO_OVERLOADED" : "TSO_LIMIT_REACHED";
    case Status.UNIMPLEMENTED:
      return REPEATS[method] === "read" ? undefined : "TSO_SERVER_ERROR";
    case Status.FAILED_PRECONDITION:
      return PRECONDITION[method];
    case Status.NOT_FOUND:
      return method === "renewLease" ? "TSO_LEASE_LOST" : undefined;
    case Status.OUT_OF_RANGE:
      return REPEATS[method] === "read" ? "TSO_LIMIT_REACHED" : undefined;
    default:
      return undefined;
  }
}

/**
 * Any other answer to `openSession` means that there are no sessions: servers without them, and the
 * proxies in front of them, refuse an unknown method in many ways.
 */
const MAY_PASS: ReadonlySet<number> = new Set([
  Status.FAILED_PRECONDITION,
  Status.UNAVAILABLE,
  Status.DEADLINE_EXCEEDED,
  Status.CANCELLED,
]);

/** What FAILED_PRECONDITION means where the node leads: each method has one such precondition. */
const PRECONDITION: Readonly<Partial<Record<Method, ErrorCode>>> = {
  getSeq: "TSO_LIMIT_REACHED",
  getSeqBatch: "TSO_LIMIT_REACHED",
  acquireLease: "TSO_FENCED",
  renewLease: "TSO_LEASE_LOST",
  releaseLease: "TSO_LEASE_LOST",
};
