/**
 * A server that changes leadership as fast as possible, with debug logging. It prints the numbers
 * of changes and of dropped log lines on stdout.
 */
import { setImmediate as turn } from "node:timers/promises";
import { createLogger } from "../../../../src/cli/io/logger.ts";
import { droppedLogLines, printLine } from "../../../../src/cli/io/standard-streams.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../../src/server/index.ts";

/** Padding that fills the log faster than the server's own lines would. */
const FILLER = "x".repeat(500);

const logger = createLogger("debug");
const driver = memoryDriver();
const server = await OracleServer.start({
  driver,
  listen: "127.0.0.1:0",
  heartbeatMs: 0,
  logger,
});
printLine(`serving on ${server.address}`);
process.on("SIGTERM", () => void server.close({ graceMs: 0 }));
let changes = 0;
for await (const { type } of server.states()) {
  if (type !== "serving") continue;
  changes += 1;
  logger.debug({ changes, filler: FILLER }, "changed");
  if (changes % 500 === 0) printLine(`changes ${changes} dropped ${droppedLogLines()}`);
  await turn();
  driver.lead();
}
printLine(`in all: changes ${changes} dropped ${droppedLogLines()}`);
