/** Numbers exactly once, by their claims: `getSeq(key, count, { claim })`. */

import { setTimeout as delay } from "node:timers/promises";
import { afterAll, describe, expect, test } from "vitest";
import { OracleClient } from "../../src/client/index.ts";
import { createPrng } from "../../src/lib/base/prng.ts";
import { Claimants } from "../support/client/claimants.ts";
import { serve } from "../support/oracle/served.ts";
import { type Ended, Processes, type Server } from "../support/processes/server-process.ts";
import { until } from "../support/until.ts";
import { cutAtRandom, FaultProxy } from "../support/wire/fault-proxy.ts";

/** `npm run nightly` has more. */
const KILLS = Number(process.env["KILLS"] ?? 3);
const CUTS = Number(process.env["CUTS"] ?? 9 * KILLS);

const processes = new Processes();
afterAll(() => processes.end());

function seq(server: Server, verb: string, ...args: readonly string[]): Promise<Ended> {
  return processes.run(["seq", verb, "--endpoints", server.address, ...args]);
}

test("the command: a claim gets the same values again, also after a restart", async () => {
  const directory = processes.directory();
  const first = await processes.serve(directory);
  const orders = ["invoices", "--claim", "order-4711", "-n", "2"];
  expect(await seq(first, "next", ...orders)).toMatchObject({ code: 0, stdout: "0\n1\n" });
  expect(await seq(first, "next", "invoices")).toMatchObject({ stdout: "2\n" });
  first.killNow();
  await first.ended;

  const second = await processes.serve(directory);
  expect(await seq(second, "next", ...orders)).toMatchObject({ code: 0, stdout: "0\n1\n" });
  expect(await seq(second, "next", "invoices", "--claim", "b\tc")).toMatchObject({ stdout: "3\n" });
  expect(await seq(second, "claims", "invoices")).toMatchObject({
    stdout: "b\\tc\t3\t4\norder-4711\t0\t2\n",
  });
  expect(await seq(second, "claims", "invoices", "--number", "1")).toMatchObject({
    stdout: "order-4711\t0\t2\n",
  });
  const differs = await seq(second, "next", "invoices", "--claim", "order-4711");
  expect(differs.code).toBe(3);
  expect(differs.stderr).toMatch(/TSO_CLAIM_DIFFERS.* 2 .*"invoices".* 0\b/);
  expect(await seq(second, "peek", "invoices")).toMatchObject({ stdout: "4\n" });
  const status = await processes.run(["status", "--json", "--endpoints", second.address]);
  expect(JSON.parse(status.stdout)).toMatchObject({
    nodes: [{ claims: 2, maxClaims: 1_000_000 }],
  });
});

describe("the client", () => {
  test("claims of one turn are sent together, and have separate outcomes", async () => {
    const { server, driver, close } = await serve();
    const client = OracleClient.connect(String(server.address));
    try {
      await client.getSeq("a", 1, { claim: "x" });
      const before = driver.commits;
      const answers = await Promise.allSettled([
        client.getSeq("a", 1, { claim: "x" }),
        client.getSeq("a", 2, { claim: "x" }),
        client.getSeq("a", 2, { claim: "y" }),
        client.getSeqBatch([{ key: "a", count: 1 }], { claim: "z" }),
      ]);
      expect(answers).toMatchObject([
        { value: { start: 0n } },
        { reason: { code: "TSO_CLAIM_DIFFERS" } },
        { value: { start: 1n, count: 2 } },
        { value: [{ start: 3n }] },
      ]);
      expect(driver.commits - before).toBe(1);
    } finally {
      await client.close();
      await close();
    }
  });

  test("a claim that may have been forgotten is refused, and needs a date", async () => {
    const { server, clock, close } = await serve({ claims: { retentionMs: 3_600_000 } });
    const client = OracleClient.connect(String(server.address));
    try {
      await expect(client.getSeq("a", 1, { claim: "x" })).rejects.toMatchObject({
        code: "TSO_INVALID_ARGUMENT",
        detail: expect.stringContaining("`since`"),
      });
      await expect(client.getSeq("a", 1, { since: 5 })).rejects.toMatchObject({
        detail: expect.stringContaining("requires a claim"),
      });
      const since = new Date(clock.now);
      const { start } = await client.getSeq("a", 1, { claim: "x", since });
      expect(await client.getSeq("a", 1, { claim: "x", since })).toMatchObject({ start });
    } finally {
      await client.close();
      await close();
    }
  });
});

test(`${KILLS} kills and ${CUTS} cut connections: every number belongs to exactly one claim`, {
  timeout: 120_000 + 5_000 * KILLS,
}, async () => {
  const seed = Number(process.env["SEED"] ?? Date.now() % 1_000_000);
  const random = createPrng(seed);
  const directory = processes.directory();
  let server = await processes.serve(directory);
  let cutsSoFar = 0;
  const faults = cutAtRandom(random, 0.1, () => cutsSoFar++);
  const proxy = await FaultProxy.start(() => server.address, faults);
  const claimants = new Claimants({
    endpoints: () => proxy.address,
    key: "invoices",
    callers: 16,
    random,
  });
  let isOver = false;
  const running = claimants.run(() => isOver);
  for (let kill = 1; kill <= KILLS; kill++) {
    await delay(50 + random.below(200));
    const cuts = (kill * CUTS) / KILLS;
    await until(
      "enough connections are cut, and numbers taken",
      () => (cutsSoFar >= cuts && claimants.claims > 2 * kill) || undefined,
    );
    server.killNow();
    await server.ended;
    server = await processes.serve(directory);
  }
  isOver = true;
  await running;
  proxy.close();
  expect(claimants.findViolations(), `SEED=${seed}`).toEqual([]);
});
