/**
 * Measures how long a caller of `withLease` with `ifHeld: "wait"` takes to start after the previous
 * holder's function has returned. The time includes the release. Each waiter has its own client.
 * Prints JSON lines; `bench/README.md` explains them.
 *
 *     npm run bench -- lease-handover
 *     npm run bench -- lease-handover --driver paxos --waiters 8 --rounds 100
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { OracleClient } from "tsoracle/client";
import { median, round3 } from "../support/figures.ts";
import { startOracleCluster, startSingleOracle } from "../support/oracle-nodes.ts";

const AIM_MS = 100;
/** Each holder keeps the lease for a random time in this range, so that no poll stays in step. */
const HOLD_MS = { from: 50, through: 250 };

const { values } = parseArgs({
  options: {
    driver: { type: "string", default: "file" },
    waiters: { type: "string", default: "1" },
    rounds: { type: "string", default: "50" },
  },
});
const { driver } = values;
if (driver !== "file" && driver !== "paxos") {
  throw new RangeError(`--driver ${driver} is not file or paxos`);
}
const waiters = parseCount("waiters");
const rounds = parseCount("rounds");

const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
const start = driver === "file" ? startSingleOracle : startOracleCluster;
const cluster = await start({ directory: join(directory, "nodes") });
try {
  const timesMs = await measureHandovers(cluster.nodes.map(({ endpoint }) => endpoint));
  const medianMs = round3(median(timesMs));
  const worstMs = round3(Math.max(...timesMs));
  const met = timesMs.every((ms) => ms <= AIM_MS);
  console.log(JSON.stringify({ line: "handovers", driver, waiters, rounds, medianMs, worstMs }));
  console.log(JSON.stringify({ line: "aim", figure: "worstMs", atMost: AIM_MS, met }));
} finally {
  await cluster.close();
  rmSync(directory, { recursive: true });
}

async function measureHandovers(endpoints: readonly string[]): Promise<number[]> {
  const timesMs: number[] = [];
  let releasedAt: number | undefined;
  const hold = async (): Promise<void> => {
    if (timesMs.length === rounds) return;
    if (releasedAt !== undefined) timesMs.push(performance.now() - releasedAt);
    await delay(HOLD_MS.from + Math.random() * (HOLD_MS.through - HOLD_MS.from));
    releasedAt = performance.now();
  };
  const takeTurns = async (): Promise<void> => {
    await using client = OracleClient.connect(endpoints, { deadlineMs: 600_000 });
    while (timesMs.length < rounds) {
      await client.withLease("worker", { ifHeld: "wait" }, hold);
      await delay(HOLD_MS.from / 2); // the next holder must be one that was already waiting
    }
  };
  await Promise.all(Array.from({ length: waiters + 1 }, takeTurns));
  return timesMs;
}

function parseCount(flag: "waiters" | "rounds"): number {
  const count = Number(values[flag]);
  if (Number.isInteger(count) && count >= 1) return count;
  throw new RangeError(`--${flag} ${values[flag]} must be an integer of at least 1`);
}
