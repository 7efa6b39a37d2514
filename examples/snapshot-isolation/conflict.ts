/**
 * Two transactions write the same key. The earlier one keeps its snapshot, and is aborted.
 *
 *     npx tsx examples/snapshot-isolation/conflict.ts
 */
import { memoryDriver } from "tsoracle";
import { OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { MvccStore, WriteConflict } from "./mvcc-store.ts";

const driver = memoryDriver();
const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
const client = OracleClient.connect(server.address ?? "");
const store = new MvccStore(client);
await store.transact((tx) => tx.set("alice", 100));

try {
  await store.transact(async (tx) => {
    await store.transact((other) => other.set("alice", 70)); // Commits after `tx` has started.
    console.log(`the earlier snapshot reads ${await tx.get("alice")}`);
    tx.set("alice", 90);
  });
} catch (error) {
  if (!(error instanceof WriteConflict)) throw error;
  console.log(`aborted: ${error.message}`);
}
console.log(`a new snapshot reads ${await store.transact((tx) => tx.get("alice"))}`);

await client.close();
await server.close();
await driver.close();
