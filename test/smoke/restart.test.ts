/** `test/process/cli/serve/kill.test.ts` does the same repeatedly, under load. */
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../src/client/index.ts";
import { Processes } from "../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

test("after each SIGKILL, timestamps rise, a sequence has no gap, and a lease is held", async () => {
  const directory = processes.directory();
  let lastTimestamp = 0n;
  const leaseIds = new Set<bigint>();
  for (const expectedStart of [0n, 3n, 6n]) {
    const server = await processes.serve(directory);
    await using client = OracleClient.connect(server.address, { deadlineMs: 60_000 });
    const timestamp = await client.getTs();
    expect(timestamp).toBeGreaterThan(lastTimestamp);
    lastTimestamp = timestamp;
    leaseIds.add((await client.acquireLease("worker", { holderEpoch: 1n, ttlMs: 300_000 })).id);
    expect(await client.getSeq("invoices", 3)).toMatchObject({ start: expectedStart });
    expect(await server.kill()).toMatchObject({ signal: "SIGKILL" });
  }
  expect(leaseIds.size, "the holder gets the lease that it has").toBe(1);
});
