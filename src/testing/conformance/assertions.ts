/** The test type and the assertions that the conformance suites share. */
import assert from "node:assert/strict";
import { inspect, isDeepStrictEqual } from "node:util";
import { messageOf, OracleError } from "../../lib/base/errors.ts";

/**
 * Compares strictly and deeply, and fails with "<what>: expected ..., got ...". On some versions of
 * Node, `assert.deepEqual` omits both values when it is given a custom message.
 * @param what describes the compared value
 */
export function assertEqual(actual: unknown, expected: unknown, what: string): void {
  if (isDeepStrictEqual(actual, expected)) return;
  throw new assert.AssertionError({
    message: `${what}: expected ${formatValue(expected)}, got ${formatValue(actual)}`,
    actual,
    expected,
  });
}

/** Expects an OracleError with this code, and with a message that matches `message`. */
export async function assertRejects(
  work: Promise<unknown>,
  code: OracleError["code"],
  what: string,
  message = /./,
): Promise<void> {
  await assertRejection(
    work,
    (error) => error instanceof OracleError && error.code === code && message.test(error.message),
    `${what} must reject with ${code}${message.source === "." ? "" : ` and a message like ${message}`}`,
  );
}

/** @param rule what was expected, as a sentence */
export async function assertRejection(
  work: Promise<unknown>,
  isExpected: (error: unknown) => boolean,
  rule: string,
): Promise<void> {
  const outcome = await work.then(
    () => "it resolved",
    (error: unknown) => (isExpected(error) ? undefined : `it rejected with "${messageOf(error)}"`),
  );
  if (outcome !== undefined) assert.fail(`${rule}, but ${outcome}`);
}

function formatValue(value: unknown): string {
  return inspect(value, {
    depth: 5,
    breakLength: Number.POSITIVE_INFINITY,
    compact: true,
    maxArrayLength: 20,
  });
}

/** One test of the driver or storage conformance suite. It works with any test runner. */
export interface ConformanceTest {
  /** The behaviour that is tested. */
  readonly name: string;
  /**
   * The optional method that this test requires. Skip the test if the implementation does not
   * provide the method, because `run` would fail.
   */
  readonly needs?: "reopen" | "depose" | undefined;
  /** Rejects if the implementation breaks the rule. It may also hang, so set a timeout. */
  run(): Promise<void>;
}
