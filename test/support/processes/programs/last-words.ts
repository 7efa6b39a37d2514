/**
 * Logs more than a pipe can hold in one burst, prints "written" on stdout, and exits in the way
 * that its argument names.
 */
import { createLogger } from "../../../../src/cli/io/logger.ts";
import {
  printError,
  printLine,
  reportFatalErrors,
} from "../../../../src/cli/io/standard-streams.ts";

const LINES = 5_000;

reportFatalErrors();
const logger = createLogger("info");
for (let line = 1; line <= LINES; line++) logger.info({ line }, "x".repeat(100));
printLine("written");
printError("error: the last words");
switch (process.argv[2]) {
  case "exit":
    process.exit(3);
    break;
  case "throw":
    throw new Error("thrown at the end");
  case "reject":
    void Promise.reject(new Error("thrown at the end"));
    break;
  default:
    process.exitCode = 3;
}
