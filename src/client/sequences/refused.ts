/** The refusal of one request in a `ClaimSeq` call, and its conversion to an error. */
import { type ErrorCode, OracleError } from "../../lib/base/errors.ts";
import { OVERLOAD } from "../../lib/base/protocol-wording.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { ACCESS_CODES } from "../routing/verdict.ts";

/** Error codes by refusal status. Any other status maps to TSO_SERVER_ERROR. */
const CODES: Readonly<Record<number, ErrorCode>> = {
  ...ACCESS_CODES,
  [Status.INVALID_ARGUMENT]: "TSO_INVALID_ARGUMENT",
  [Status.ALREADY_EXISTS]: "TSO_CLAIM_DIFFERS",
  [Status.OUT_OF_RANGE]: "TSO_CLAIM_FORGOTTEN",
  [Status.RESOURCE_EXHAUSTED]: "TSO_LIMIT_REACHED",
  [Status.FAILED_PRECONDITION]: "TSO_LIMIT_REACHED",
};

/** A refusal, which means that this attempt was granted nothing. */
export class Refused {
  readonly message: string;
  /** Whether an earlier attempt may have been granted, or may still be. */
  readonly isUncertain: boolean;
  readonly #status: number;

  constructor(status: number, message: string, isUncertain: boolean) {
    this.#status = status;
    this.message = message;
    this.isUncertain = isUncertain;
  }

  static withoutSession(message: string): Refused {
    return new Refused(Status.NOT_FOUND, message, false);
  }

  /** Whether the servers have discarded the session or their stored answer to this request. */
  get isOfSession(): boolean {
    return this.#status === Status.NOT_FOUND || this.#status === Status.OUT_OF_RANGE;
  }

  get isOverload(): boolean {
    return this.#status === Status.RESOURCE_EXHAUSTED && this.message.startsWith(OVERLOAD);
  }

  /**
   * Returns TSO_OUTCOME_UNKNOWN if the caller was refused on a retry. The server has not looked for
   * an earlier grant, which it may have made under other access rules.
   */
  findUnknownOutcome(): OracleError | undefined {
    if (!this.isUncertain || !(this.#status in ACCESS_CODES)) return undefined;
    return new OracleError(
      "TSO_OUTCOME_UNKNOWN",
      `the values may have been allocated, and the retry was refused: ${this.message}`,
      { cause: new OracleError(this.#code, this.message) },
    );
  }

  /** Returns the error for a request with this claim. */
  claimError(claim: string): OracleError {
    return (
      this.findUnknownOutcome() ??
      new OracleError(this.#code, `claim ${JSON.stringify(claim.slice(0, 40))}: ${this.message}`)
    );
  }

  /**
   * Returns the error for a request in a session. `shown` describes the requested blocks, which not
   * every refusal includes.
   */
  sessionError(shown: () => string): OracleError {
    if (this.isOfSession) return new OracleError("TSO_OUTCOME_UNKNOWN", this.message);
    const code = this.isOverload ? "TSO_OVERLOADED" : this.#code;
    const what = code === "TSO_INVALID_ARGUMENT" ? `; requested ${shown()}` : "";
    return new OracleError(code, `${this.message}${what}`);
  }

  get #code(): ErrorCode {
    return CODES[this.#status] ?? "TSO_SERVER_ERROR";
  }
}
