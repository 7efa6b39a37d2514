/**
 * Classifies etcd errors by what they imply about the outcome of a write. etcd has only gRPC status
 * codes, so errors that share one are distinguished by their messages.
 */
import { Status } from "../../../lib/grpc/core/status.ts";
import type { Committed } from "../../../oracle/driver.ts";

/**
 * The outcome of a failed write:
 * - `refused`: the write was not applied and never will be.
 * - `full`: etcd has finished processing the write and may have applied it. etcd applies the write
 *   that exceeds the quota and then returns an error.
 * - `lost`: the write may have been applied, or may be applied later.
 */
export type Fate = "refused" | "full" | "lost";

export class EtcdError extends Error {
  override readonly name = "EtcdError";
  readonly fate: Fate;
  /**
   * Whether reauthenticating may help. Tokens expire, and are revoked when users or roles change.
   */
  readonly needsToken: boolean;
  /** Whether the error is transient: another member or a later attempt may succeed. */
  readonly isTransient: boolean;
  /** Whether the user lacks a permission. */
  readonly isDenied: boolean;

  constructor(
    member: string,
    { code, details }: { readonly code: number; readonly details: string },
  ) {
    super(`etcd at ${member}: ${details}`);
    this.fate = classifyFailure(code, details);
    // A lagging member has not reached the revision yet.
    const isBehind = code === Status.OUT_OF_RANGE && details.includes("future revision");
    this.isTransient = this.fate === "lost" || code === Status.UNAVAILABLE || isBehind;
    this.isDenied = code === Status.PERMISSION_DENIED;
    this.needsToken =
      code === Status.UNAUTHENTICATED ||
      (code === Status.INVALID_ARGUMENT &&
        /user name is empty|revision of auth store is old/.test(details));
  }

  /** Creates the error for a request to which etcd gave no usable response. */
  static lost(member: string, details: string): EtcdError {
    return new EtcdError(member, { code: Status.UNAVAILABLE, details });
  }
}

/** Returns the result of a commit that etcd has certainly not applied. */
export function notApplied({ message }: EtcdError): Committed {
  const isTooLarge = /request is too large|too many operations|message larger/.test(message);
  return { notApplied: message, ...(isTooLarge && { isTooLarge }) };
}

const REFUSALS: ReadonlySet<number> = new Set([
  Status.INVALID_ARGUMENT,
  Status.PERMISSION_DENIED,
  Status.UNAUTHENTICATED,
  Status.NOT_FOUND,
  Status.OUT_OF_RANGE,
  Status.FAILED_PRECONDITION,
  Status.UNIMPLEMENTED,
]);

function classifyFailure(code: number, details: string): Fate {
  // Callers repeat a lost request on the next member, which is what a learner's refusal calls for.
  if (details.includes("not supported for learner")) return "lost";
  if (REFUSALS.has(code)) return "refused";
  if (code === Status.RESOURCE_EXHAUSTED) {
    if (details.includes("database space exceeded")) return "full";
    // A proxy may use the same code after it has passed the request on.
    return /^etcdserver: |^grpc: received message larger/.test(details) ? "refused" : "lost";
  }
  // etcd returns this error for a call with `hasleader` before it processes the request.
  return code === Status.UNAVAILABLE && details === "etcdserver: no leader" ? "refused" : "lost";
}
