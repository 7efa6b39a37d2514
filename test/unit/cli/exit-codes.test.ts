/** Exit codes: a service manager starts a server again, except after 2. */
import { expect, test } from "vitest";
import { exitCodeOf } from "../../../src/cli/io/exit-codes.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { EXIT } from "../../../src/lib/base/exit-codes.ts";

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
