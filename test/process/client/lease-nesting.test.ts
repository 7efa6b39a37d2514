/** The detection of nested `withLease` calls, with real servers and timers. */
import { setTimeout } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { Holder } from "../../support/client/obvious-uses.ts";
import { PATIENCE_MS, Resources } from "../../support/oracle/deployments.ts";
import { addressOf, serve } from "../../support/oracle/served.ts";

const resources = new Resources();
afterEach(() => resources.close());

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
