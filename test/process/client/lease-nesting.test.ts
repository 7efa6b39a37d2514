/** The detection of nested `withLease` calls, with real servers and timers. */
import { setTimeout } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { Holder } from "../../support/client/obvious-uses.ts";
import { PATIENCE_MS, Resources } from "../../support/oracle/deployments.ts";
import { addressOf, serve } from "../../support/oracle/served.ts";
import { SampleProject } from "../../support/processes/sample-project.ts";
import { Processes } from "../../support/processes/server-process.ts";

const resources = new Resources();
const processes = new Processes();
afterEach(() => Promise.all([resources.close(), processes.end()]));

test("a function waits for its name on another oracle, but not on its own", async () => {
  const start = async () => addressOf((await resources.add(serve({ startMs: Date.now() }))).server);
  const connect = (address: string) => OracleClient.connect(address, { deadlineMs: PATIENCE_MS });
  const here = await start();
  await using client = connect(here);
  await using twin = connect(here);
  await using elsewhere = connect(await start());
  const other = new Holder(elsewhere, "job", undefined);
  await other.token;
  await client.withLease("job", async () => {
    await setTimeout(1);
    await expect(twin.withLease("job", () => undefined)).rejects.toThrow("not re-entrant");
    await expect(elsewhere.withLease("job", { ifHeld: "fail" }, () => undefined)).rejects.toThrow(
      "is held with token",
    );
    const waiting = elsewhere.withLease("job", ({ token }) => token);
    expect(await other.release()).toBeLessThan(await waiting);
  });
});

test("promises are tracked only while a function runs, and not for a consumer", async () => {
  // Before Node 24, an enabled `AsyncLocalStorage` adds symbols to every promise.
  const output = await new SampleProject(processes).run(`
    import { defineMachine, startNode, table } from "tsoracle/app";
    const isTracked = () => Object.getOwnPropertySymbols(Promise.resolve()).length > 0;
    const shop = defineMachine({
      state: { orders: table() },
      feed: { retentionBytes: 1_000_000 },
      commands: { add: ({ orders }) => void orders.set("a", 1) },
    });
    const node = await startNode({ directory: "data", machines: { shop }, init: true });
    await node.oracle.withLease("job", () => undefined);
    console.log(isTracked());
    const consumed = new Promise((resolve) => {
      node.consume("shop", "mail", () => resolve(isTracked()), { from: "now" });
    });
    await node.machines.shop.add();
    console.log(await consumed);
    await node.close();
  `);
  expect(output).toBe("false\nfalse");
});
