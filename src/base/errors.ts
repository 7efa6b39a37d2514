/**
 * What an error says about the requested work. "not-applied": the work has no effect and never
 * will, so it can be retried. "unknown": the work may have taken effect, or may still do so.
 */
export type Outcome = "not-applied" | "unknown";

/**
 * All error codes with their outcome. Adding a code is a minor change, changing or removing one is
 * a major change. `docs/reference/errors.md` says what to do about each.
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
} as const satisfies Readonly<Record<string, Outcome>>;

/** A code of `ERROR_OUTCOMES`. */
export type ErrorCode = keyof typeof ERROR_OUTCOMES;

/**
 * An expected failure. Programs should test `code`; the message is for people and may change in any
 * release.
 */
export class OracleError extends Error {
  override readonly name = "OracleError";
  readonly code: ErrorCode;
  /** The message without the code. */
  readonly detail: string;
  /**
   * Where values of a sequence may have been taken: `getSeq` with the same key, count and this
   * claim returns them, or takes them now. It is valid for at least an hour, unless the servers
   * evict its session to make room; after that it is refused with TSO_CLAIM_FORGOTTEN. Absent if
   * the request had no session, so its absence does not mean that nothing was taken: test `code`.
   */
  declare readonly claim?: string;

  constructor(
    code: ErrorCode,
    detail: string,
    options?: ErrorOptions & { readonly claim?: string | undefined },
  ) {
    super(`${code}: ${detail}`, options);
    this.code = code;
    this.detail = detail;
    if (options?.claim !== undefined) this.claim = options.claim;
  }

  /** Whether the requested work may still take effect. */
  get outcome(): Outcome {
    return ERROR_OUTCOMES[this.code];
  }

  /** Includes the detail, which JSON leaves out of ordinary errors. */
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

/** The message of anything that was thrown. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** The error for an option that is refused. `message` names the option, its value and the limit. */
export function invalidOption(message: string, options?: ErrorOptions): OracleError {
  return new OracleError("TSO_INVALID_OPTION", message, options);
}
