/** Classifies etcd errors by what they imply about the outcome of a write. */
import { type ServiceError, status } from "@grpc/grpc-js";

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

  constructor(member: string, { code, details }: Pick<ServiceError, "code" | "details">) {
    super(`etcd at ${member}: ${reasonIn(details)}`);
    this.fate = classifyFailure(code, details);
    // A lagging member has not reached the revision yet.
    const isBehind = code === status.OUT_OF_RANGE && details.includes("future revision");
    this.isTransient = this.fate === "lost" || code === status.UNAVAILABLE || isBehind;
    this.needsToken =
      code === status.UNAUTHENTICATED ||
      (code === status.INVALID_ARGUMENT &&
        /user name is empty|revision of auth store is old/.test(details));
  }
}

const REFUSALS: ReadonlySet<number> = new Set([
  status.INVALID_ARGUMENT,
  status.PERMISSION_DENIED,
  status.UNAUTHENTICATED,
  status.NOT_FOUND,
  status.OUT_OF_RANGE,
  status.FAILED_PRECONDITION,
  status.UNIMPLEMENTED,
]);

function classifyFailure(code: number, details: string): Fate {
  if (REFUSALS.has(code)) return "refused";
  if (code === status.RESOURCE_EXHAUSTED) {
    if (details.includes("database space exceeded")) return "full";
    // grpc-js uses the same code for a dropped connection and for an oversized response.
    return /^etcdserver: |^grpc: received message larger/.test(details) ? "refused" : "lost";
  }
  // etcd returns this error for a call with `hasleader` before it processes the request.
  return code === status.UNAVAILABLE && details === "etcdserver: no leader" ? "refused" : "lost";
}

/** Extracts the cause of a failed connection from the boilerplate that grpc-js adds to it. */
function reasonIn(details: string): string {
  return details
    .replace(/^No connection established\. Last error: (?:Error: )?/, "")
    .replace(/\. Resolution note:\s*$/, "");
}
