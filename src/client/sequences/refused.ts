/** The refusal of one request of `ClaimSeq`, and the error that its caller gets. */
import { type ErrorCode, OracleError } from "../../base/errors.ts";
import { Status } from "../../grpc/core/status.ts";

/** By the status of the refusal. Any other is TSO_SERVER_ERROR. */
const CODES: Readonly<Record<number, ErrorCode>> = {
  [Status.INVALID_ARGUMENT]: "TSO_INVALID_ARGUMENT",
  [Status.ALREADY_EXISTS]: "TSO_CLAIM_DIFFERS",
  [Status.OUT_OF_RANGE]: "TSO_CLAIM_FORGOTTEN",
  [Status.RESOURCE_EXHAUSTED]: "TSO_LIMIT_REACHED",
  [Status.FAILED_PRECONDITION]: "TSO_LIMIT_REACHED",
};

/** Nothing was granted to this copy of the request. */
export class Refused {
  readonly message: string;
  /** Whether an earlier copy may have been granted, or may still be. */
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

  /** Whether the servers have forgotten the session, or the answer to this request. */
  get isOfSession(): boolean {
    return this.#status === Status.NOT_FOUND || this.#status === Status.OUT_OF_RANGE;
  }

  get isOverload(): boolean {
    return this.#status === Status.RESOURCE_EXHAUSTED && this.message.startsWith("overloaded");
  }

  /** The error for a request with this claim. */
  claimError(claim: string): OracleError {
    return new OracleError(
      this.#code,
      `claim ${JSON.stringify(claim.slice(0, 40))}: ${this.message}`,
    );
  }

  /** The error for a request of a session. `shown` names its blocks: not every refusal does. */
  sessionError(shown: () => string): OracleError {
    if (this.isOfSession) return new OracleError("TSO_OUTCOME_UNKNOWN", this.message);
    const code = this.isOverload ? "TSO_OVERLOADED" : this.#code;
    const what = code === "TSO_INVALID_ARGUMENT" ? `; asked for ${shown()}` : "";
    return new OracleError(code, `${this.message}${what}`);
  }

  get #code(): ErrorCode {
    return CODES[this.#status] ?? "TSO_SERVER_ERROR";
  }
}
