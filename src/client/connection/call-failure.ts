/** The trailers with which `tsoracle.app.v1.ApplicationService` explains a failure. */
import { ERROR_OUTCOMES, type ErrorCode } from "../../lib/base/errors.ts";
import type { Field } from "../../lib/grpc/core/service.ts";

const CODE = "tsoracle-code";
const REFUSAL = "tsoracle-refusal-bin";

export interface CallFailure {
  readonly code: ErrorCode;
  /** The options of `refuse`, as JSON. */
  readonly refusal: string | undefined;
}

export function toFailureTrailers({ code, refusal }: CallFailure): readonly Field[] {
  if (refusal === undefined) return [[CODE, code]];
  const encoded = Buffer.from(refusal).toString("base64").replace(/=+$/, "");
  return [
    [CODE, code],
    [REFUSAL, encoded],
  ];
}

/** Returns `undefined` if the trailers have no code that this release knows. */
export function findCallFailure(trailers: readonly Field[]): CallFailure | undefined {
  const find = (wanted: string) => trailers.find(([name]) => name === wanted)?.[1];
  const code = find(CODE);
  if (code === undefined || !isErrorCode(code)) return undefined;
  const encoded = find(REFUSAL);
  return { code, refusal: encoded && Buffer.from(encoded, "base64").toString() };
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(ERROR_OUTCOMES, code);
}
