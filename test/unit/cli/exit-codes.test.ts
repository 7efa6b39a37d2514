/** Exit codes: a service manager starts a server again, except after 2. */
import { expect, test } from "vitest";
import { OracleError } from "../../../src/base/errors.ts";
import { EXIT } from "../../../src/base/exit-codes.ts";
import { exitCodeOf } from "../../../src/cli/io/exit-codes.ts";

test.each([
  ["ENOTFOUND", EXIT.failed],
  ["EAI_AGAIN", EXIT.failed],
  ["EADDRNOTAVAIL", EXIT.failed],
  ["EADDRINUSE", EXIT.failed],
  ["EACCES", EXIT.usage],
])("a server that cannot listen because of %s exits with %d", (code, exitCode) => {
  const cause = Object.assign(new Error("cannot listen"), { code });
  const error = new OracleError("TSO_INVALID_OPTION", "cannot listen", { cause });
  expect(exitCodeOf(error)).toBe(exitCode);
});
