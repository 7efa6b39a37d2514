import { inThisRelease, shareClass } from "./copies.ts";
import { hideSecrets } from "./secrets.ts";

/**
 * What an error implies about the request. "not-applied" means that the request had no effect and
 * never will, so it is safe to retry. "unknown" means that it may have taken effect, or may still
 * do so.
 */
export type Outcome = "not-applied" | "unknown";

/**
 * All error codes and their outcomes. Adding a code is a minor change; changing or removing one is
 * a breaking change. `docs/reference/errors.md` describes how to handle each code.
 */
export const ERROR_OUTCOMES = {
  TSO_NOT_LEADER: "not-applied",
  TSO_NO_LEADER: "not-applied",
  TSO_DEADLINE: "not-applied",
  TSO_OUTCOME_UNKNOWN: "unknown",
  TSO_INVALID_ARGUMENT: "not-applied",
  TSO_INVALID_OPTION: "not-applied",
  TSO_LIMIT_REACHED: "not-applied",
  TSO_OVERLOADED: "not-applied",
  TSO_FENCED: "not-applied",
  TSO_CLOSED: "not-applied",
  TSO_STORAGE: "unknown",
  TSO_LOCKED: "not-applied",
  TSO_WRONG_FORMAT: "not-applied",
  TSO_LEASE_LOST: "not-applied",
  TSO_CLAIM_DIFFERS: "not-applied",
  TSO_CLAIM_FORGOTTEN: "not-applied",
  TSO_SERVER_ERROR: "not-applied",
  TSO_ALREADY_SUBSCRIBED: "not-applied",
  TSO_COMMAND_REFUSED: "not-applied",
  TSO_COMMAND_FAILED: "not-applied",
  TSO_NOT_ACTIVE: "not-applied",
  TSO_LEASE_HELD: "not-applied",
  TSO_SEQUENCE_IN_USE: "not-applied",
  TSO_SEQUENCE_WENT_BACK: "unknown",
  TSO_UNAUTHENTICATED: "not-applied",
  TSO_DENIED: "not-applied",
  TSO_CURSOR_LOST: "not-applied",
} as const satisfies Readonly<Record<string, Outcome>>;

/** An error code: one of the keys of `ERROR_OUTCOMES`. */
export type ErrorCode = keyof typeof ERROR_OUTCOMES;

/** The values `[start, start + count)` of the sequence `key`. */
export interface AllocatedBlock {
  readonly key: string;
  readonly start: bigint;
  readonly count: number;
}

/**
 * An expected failure. Programs should check `code`. The message is intended for humans and may
 * change in any release.
 *
 * `instanceof OracleError` also recognises the errors of another copy of the package, such as one
 * in a second bundle.
 * @category Start here
 */
export class OracleError extends Error {
  static {
    shareClass(OracleError, "OracleError");
  }

  override readonly name = "OracleError";
  readonly code: ErrorCode;
  /** The message without the code. */
  readonly detail: string;
  /**
   * A claim for recovering a sequence request whose values may have been allocated. Calling
   * `getSeq` with the same key and count and this claim returns those values, or allocates them if
   * the original request had no effect.
   *
   * The claim is valid for at least an hour, unless the servers evict its session to make room.
   * After that it is refused with TSO_CLAIM_FORGOTTEN. It is absent if the request had no session,
   * so its absence does not imply that nothing was allocated. Check `code` instead.
   */
  declare readonly claim?: string;
  /**
   * With TSO_SEQUENCE_WENT_BACK, the blocks that the server allocated to the call, in request order.
   * Their values may be duplicates. It is absent if the call sent no request.
   */
  declare readonly blocks?: readonly AllocatedBlock[];
  /** With TSO_COMMAND_REFUSED, the options that the command passed to `tx.refuse`, if any. */
  declare readonly refusal?: { readonly code?: string | undefined; readonly data?: unknown };
  /** With TSO_CURSOR_LOST at a migration, the cursor after which the feed continues. */
  declare readonly cursor?: string;

  constructor(
    code: ErrorCode,
    detail: string,
    options?: ErrorOptions & {
      readonly claim?: string | undefined;
      readonly blocks?: readonly AllocatedBlock[] | undefined;
      readonly refusal?: OracleError["refusal"];
      readonly cursor?: string | undefined;
    },
  ) {
    // Other details quote keys, claims and the application's own refusals, which must stay intact.
    const shown = code === "TSO_INVALID_OPTION" ? hideSecrets(detail) : detail;
    super(`${code}: ${shown}`, options);
    this.code = code;
    this.detail = shown;
    if (options?.claim !== undefined) this.claim = options.claim;
    if (options?.blocks !== undefined) this.blocks = options.blocks;
    if (options?.refusal !== undefined) this.refusal = options.refusal;
    if (options?.cursor !== undefined) this.cursor = options.cursor;
  }

  /** Whether the request may have taken effect. */
  get outcome(): Outcome {
    return ERROR_OUTCOMES[this.code];
  }

  /**
   * Serializes the error including its detail. `JSON.stringify` omits an ordinary error's message.
   */
  toJSON(): {
    readonly name: string;
    readonly code: ErrorCode;
    readonly outcome: Outcome;
    readonly detail: string;
    readonly claim?: string | undefined;
  } {
    const { name, code, outcome, detail, claim } = this;
    return { name, code, outcome, detail, ...(claim !== undefined && { claim }) };
  }
}

/** Whether the server did not know the caller, or the caller lacks a right. */
export function isAccessError(error: unknown): error is OracleError & {
  readonly code: "TSO_UNAUTHENTICATED" | "TSO_DENIED";
} {
  return (
    error instanceof OracleError &&
    (error.code === "TSO_UNAUTHENTICATED" || error.code === "TSO_DENIED")
  );
}

/** Whether `value` is an error from any realm. Under Jest, Node's own errors are from another. */
export function isError(value: unknown): value is Error {
  if (value instanceof Error) return true;
  const tag = Object.prototype.toString.call(value);
  return tag === "[object Error]" || tag === "[object DOMException]";
}

/** Whether `value` is an `AggregateError` from any realm. */
export function isAggregateError(value: unknown): value is AggregateError {
  return isError(value) && "errors" in value && Array.isArray(value.errors);
}

/** Returns the message of any thrown value. */
export function messageOf(error: unknown): string {
  return isError(error) ? error.message : String(error);
}

/** Creates an invalid-option error. `message` should state the option, its value and the limit. */
export function invalidOption(message: string, options?: ErrorOptions): OracleError {
  return new OracleError("TSO_INVALID_OPTION", message, options);
}

/** Intact data that the running release cannot apply. It stops a node, but is not a bug. */
export class WrongRelease extends OracleError {
  static {
    shareClass(WrongRelease, inThisRelease("WrongRelease"));
  }

  constructor(detail: string) {
    super("TSO_WRONG_FORMAT", detail);
  }
}
