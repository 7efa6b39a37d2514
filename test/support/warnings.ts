import { onTestFinished, vi } from "vitest";

/**
 * Keeps process warnings out of the output until the test ends. The package emits each message once
 * per process, and test files share processes, so a test can expect only messages unique to it.
 * @returns a function that lists the code and the message of each warning so far
 */
export function captureWarnings(): () => unknown[][] {
  const emit = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => emit.mockRestore());
  return () => emit.mock.calls.map(([message, options]) => [Object(options).code, message]);
}
