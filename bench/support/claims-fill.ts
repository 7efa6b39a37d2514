/**
 * Fills a new single-server directory with claims that are two hours old, each with one number.
 * Leaves several segments, so that the next start writes the entire state concurrently with its
 * first commits. Runs as a child process of the benchmark.
 *
 *     node --import tsx bench/support/claims-fill.ts DIRECTORY CLAIMS
 */
import { readdirSync } from "node:fs";
import { fileDriver } from "../../src/oracle/drivers/file.ts";
import type { OracleCommand } from "../../src/oracle/rules/command.ts";
import { Serving } from "../../src/server/requests/serving.ts";
import { resolveServerOptions } from "../../src/server/shared/options.ts";

const AGO_MS = 2 * 3_600_000;
const PART = 1_000;
/**
 * With five segments, the next start writes the entire state. With a hundred, it does so before
 * serving.
 */
const SEGMENTS = 6;
/** Small enough that no base is due before `SEGMENTS` segments exist. */
const SEGMENT_BYTES_PER_CLAIM = 4;

const [directory = "", count = ""] = process.argv.slice(2);
const claims = Number(count);
const segmentBytes = Math.max(65_536, SEGMENT_BYTES_PER_CLAIM * claims);
const driver = await fileDriver({ directory, segmentBytes });
const now = Date.now() - AGO_MS;
const serving = new Serving(resolveServerOptions({ driver, clock: () => now }));
const ended = serving.run();
for await (const { type } of serving.states()) if (type === "serving") break;
const epoch = driver.view().fence;

async function submit(command: OracleCommand): Promise<void> {
  const submitted = await driver.submit(command);
  if (submitted.type !== "applied" || submitted.outcome.type === "refused")
    throw new Error(`${command.type} was not applied`);
}

const settings = { maxClaims: 10_000_000, retentionMs: 0, maxSessions: 100_000 };
await submit({ type: "claim-settings", epoch, now, settings });
for (let from = 0; from < claims; from += PART) {
  const length = Math.min(PART, claims - from);
  const requests = Array.from({ length }, (_, index) => ({
    ...{ type: "claim" as const, name: `order-${from + index}` },
    blocks: [{ key: "invoices", count: 1 }],
  }));
  await submit({ type: "claim-blocks", epoch, now, requests });
}
for (let { highWater } = driver.view(); claims > 10_000 && segments() < SEGMENTS; highWater += PART)
  await Promise.all(
    Array.from({ length: PART }, (_, index) =>
      submit({ type: "advance", epoch, now, atLeast: highWater + index + 1 }),
    ),
  );
serving.stop();
await ended;
await driver.close();
process.send?.("filled");
process.disconnect?.();

function segments(): number {
  return readdirSync(directory).filter((name) => name.endsWith(".seg")).length;
}
