/**
 * A worker writes records under a lease until another worker with the same name takes it over. A
 * lease is not a lock: the first worker notices the takeover only at its next renewal.
 *
 *     npx tsx examples/lease-worker.ts
 */
import { memoryDriver } from "tsoracle";
import { type HeldLease, OracleClient, OracleError } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";

const driver = memoryDriver();
const server = await OracleServer.start({ driver, listen: "127.0.0.1:0", heartbeatMs: 0 });
const client = OracleClient.connect([server.address ?? ""]);
const records: string[] = [];
let newestLease = 0n;

/** Writes a record every 200 ms, up to `count`. Throws once the loss of the lease is known. */
async function work(name: string, lease: HeldLease, count: number): Promise<void> {
  for (let i = 0; i < count; i++) {
    lease.assertHeld(); // check immediately before each write that relies on the lease
    // Like a database that checks a fencing token, accept no write from an older lease.
    if (lease.id >= newestLease) {
      newestLease = lease.id;
      records.push(`${name}: record ${i}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

const first = client.withLease("indexer", { ttlMs: 5_000 }, async (lease) => {
  console.log("first: holds the lease");
  await work("first", lease, 1_000);
});
await new Promise((resolve) => setTimeout(resolve, 500));

await client.withLease("indexer", { ttlMs: 5_000 }, async (lease) => {
  console.log("second: has taken over");
  await first.catch((error: unknown) => {
    if (!(error instanceof OracleError)) throw error;
    console.log(`first: ${error.code}, at its next renewal`);
  });
  await work("second", lease, 2);
});

const { physicalMs } = await client.getSafeFrontier();
const haveBoth = ["first", "second"].every((name) => records.some((each) => each.startsWith(name)));
console.log(`both wrote records: ${haveBoth}`);
console.log(`the safe frontier is ahead of the clock: ${physicalMs > Date.now()}`);
await client.close();
await server.close();
await driver.close();
