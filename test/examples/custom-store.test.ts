/** `examples.test.ts` runs the store's programs, which use neither sessions nor claims. */
import { storeDriver } from "tsoracle";
import { OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { expect, onTestFinished, test } from "vitest";
import { directoryStore } from "../../examples/custom-store/directory-store.ts";
import { Processes } from "../support/processes/server-process.ts";

test("a second server on the example's store continues the sequence, and keeps a claim", async () => {
  const processes = new Processes();
  onTestFinished(() => processes.end());
  const directory = processes.directory();
  const first = await connectToNewServer(directory);
  expect((await first.getSeq("invoices", 3)).start).toBe(0n);
  expect((await first.getSeq("invoices", 1, { claim: "order-1" })).start).toBe(3n);
  const second = await connectToNewServer(directory);
  expect((await second.getSeq("invoices", 3)).start).toBe(4n);
  expect((await second.getSeq("invoices", 1, { claim: "order-1" })).start).toBe(3n);
});

async function connectToNewServer(directory: string): Promise<OracleClient> {
  const driver = storeDriver(await directoryStore(directory));
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
  const client = OracleClient.connect(server.address ?? "");
  onTestFinished(async () => {
    for (const part of [client, server, driver]) await part.close();
  });
  return client;
}
