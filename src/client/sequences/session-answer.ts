/** Reads the answers to requests of a session. */
import { epochFromParts } from "../../base/epoch.ts";
import { type ErrorCode, OracleError } from "../../base/errors.ts";
import type { ClaimSeqResponse } from "../../gen/tsoracle/node/v1/node.ts";
import { Status } from "../../grpc/core/status.ts";
import type { Reading } from "../answers.ts";
import type { BlockRequest } from "../arguments.ts";
import type { SequenceBlock } from "../results.ts";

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

  get code(): ErrorCode {
    if (this.isOfSession) return this.isUncertain ? "TSO_OUTCOME_UNKNOWN" : "TSO_SERVER_ERROR";
    if (this.isOverload) return "TSO_OVERLOADED";
    switch (this.#status) {
      case Status.INVALID_ARGUMENT:
        return "TSO_INVALID_ARGUMENT";
      case Status.RESOURCE_EXHAUSTED:
      case Status.FAILED_PRECONDITION:
        return "TSO_LIMIT_REACHED";
      default:
        return "TSO_SERVER_ERROR";
    }
  }
}

/** `shown` names what was asked for: not every refusal does. */
export function errorOf({ code, message }: Refused, shown: () => string): OracleError {
  const what = code === "TSO_INVALID_ARGUMENT" ? `; asked for ${shown()}` : "";
  return new OracleError(code, `${message}${what}`);
}

/** `isUncertain`: whether an earlier copy of the request may have been granted. */
export function readAnswer(
  blocks: readonly BlockRequest[],
  { answers: [answer], epoch: wire }: ClaimSeqResponse,
  isUncertain: boolean,
): Reading<SequenceBlock[] | Refused> {
  if (wire === undefined) return { type: "malformed", detail: "answered without an epoch" };
  const epoch = epochFromParts(wire.hi, wire.lo);
  const { refusal, starts = [] } = answer ?? {};
  if (refusal !== undefined)
    return {
      type: "value",
      value: new Refused(refusal.code, refusal.message, isUncertain),
      epoch,
    };
  if (starts.length !== blocks.length)
    return { type: "malformed", detail: `answered ${starts.length} of ${blocks.length} blocks` };
  const value = blocks.map(({ key, count }, at) => ({
    key,
    count,
    start: starts[at] ?? 0n,
    epoch,
  }));
  return { type: "value", value, epoch };
}
