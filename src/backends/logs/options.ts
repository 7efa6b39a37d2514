/** Checks of the options that several backends have. */
import { inspect } from "node:util";
import { invalidOption } from "../../lib/base/errors.ts";
import { integerOption } from "../../lib/base/options.ts";

/**
 * Refuses a value such as the string "false" of an environment variable, which would count as true.
 * @throws OracleError TSO_INVALID_OPTION
 */
export function resolveFlag(name: string, value: boolean = false): boolean {
  if (typeof value === "boolean") return value;
  throw invalidOption(`${name} is ${inspect(value)}, but must be true or false`);
}

/** @throws OracleError TSO_INVALID_OPTION */
export function resolveTimeout(timeoutMs = 5_000): number {
  return integerOption("timeoutMs", timeoutMs, { from: 1_000, through: 60_000 });
}

/** @throws OracleError TSO_INVALID_OPTION unless `value` is a string that matches `pattern` */
export function checkName(option: string, value: string, pattern: RegExp, expected: string): void {
  if (typeof value === "string" && pattern.test(value)) return;
  throw invalidOption(`${option} is ${inspect(value)}, but must be ${expected}`);
}
