/** Reads the JSON of an access file. Errors never quote the text, which may contain a token. */
import { readStrictJson } from "../../lib/base/encoding/strict-json.ts";
import { invalidOption } from "../../lib/base/errors.ts";

const DEPTH_MAX = 8;

/** Objects in the result have no prototype. @throws OracleError TSO_INVALID_OPTION */
export function parseJson(text: string): unknown {
  return readStrictJson(text, {
    depthMax: DEPTH_MAX,
    describeRepeat: (_, depth) => `this ${depth === 0 ? "user" : "field"} is listed twice`,
    createError: (problem, place) => invalidOption(`access rules, ${place}: ${problem}`),
  });
}
