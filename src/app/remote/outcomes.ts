/** Converts between the values and errors of calls and their form in `tsoracle.app.v1`. */
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import type { Outcome } from "../../lib/gen/tsoracle/app/v1/app.ts";
import { decodeValue, encodeValue } from "../../machine/encoding/values.ts";
import { conceal } from "../calls/concealment.ts";

const NONE = Buffer.alloc(0);
const DETAIL_LENGTH_MAX = 2_000;

/** @throws OracleError TSO_INVALID_ARGUMENT */
export function decodeInput(name: string, bytes: Uint8Array): unknown {
  try {
    return decodeValue(bytes);
  } catch (error) {
    const reason = error instanceof OracleError ? error.detail : messageOf(error);
    throw new OracleError("TSO_INVALID_ARGUMENT", `the input of ${name} is malformed: ${reason}`);
  }
}

export function toReturnedOutcome(value: Uint8Array): Outcome {
  return { value: value as Buffer, errorCode: "", errorDetail: "", refusal: NONE };
}

export function toFailedOutcome(error: OracleError): Outcome {
  const { code, detail, refusal } = conceal(error);
  return {
    value: NONE,
    errorCode: code,
    errorDetail: detail.slice(0, DETAIL_LENGTH_MAX).toWellFormed(),
    refusal: refusal === undefined ? NONE : encodeValue("the refusal", refusal),
  };
}
