import { readFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { postgresStore } from "../../../../../src/backends/stores/postgres/index.ts";
import { OracleClient } from "../../../../../src/client/index.ts";
import { storeDriver } from "../../../../../src/oracle/drivers/store.ts";
import { OracleServer } from "../../../../../src/server/index.ts";
import { PostgresServer } from "../../../../support/postgres/postgres-server.ts";
import { isMissing } from "../../../../support/tools.ts";

test.skipIf(isMissing("postgres"))("a server continues from the frozen format", async () => {
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.close());
  const fixture = new URL("../../../../fixtures/formats/postgres.sql", import.meta.url);
  await postgres.sql(readFileSync(fixture, "utf8"));

  const store = postgresStore({ url: postgres.url, advertise: "127.0.0.1:1", create: false });
  const driver = storeDriver(store);
  onTestFinished(() => driver.close());
  await using server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
  await using client = OracleClient.connect([server.address ?? ""], { deadlineMs: 60_000 });

  expect(await client.getTs()).toBeGreaterThan(471416714346889216n);
  expect(await client.getSeq("invoices", 1, { claim: "order-1" })).toMatchObject({ start: 41n });
  expect(await client.getSeq("invoices")).toMatchObject({ start: 42n });
  expect(await client.getSeq("Rechnungen/2026 Köln")).toMatchObject({ start: 7n });
  expect(driver.view().leaseCount).toBe(1);
});
