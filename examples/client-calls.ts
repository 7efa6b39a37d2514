/**
 * The client's calls beyond `getTs` and `getSeq`: timestamps as strings, a batch, the lists, an
 * error, and the recovery of a call whose outcome is unknown. The server runs in memory.
 *
 *     npx tsx examples/client-calls.ts
 */
import { memoryDriver } from "tsoracle";
import { OracleClient, OracleError, Timestamps } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";

const server = await OracleServer.start({ driver: memoryDriver(), listen: "127.0.0.1:0" });
const client = OracleClient.connect(`${server.address}`);

const timestamp = await client.getTs();
console.log((await client.getTs({ deadlineMs: 5_000 })) > timestamp);
console.log(Timestamps.toDate(timestamp).toISOString());
// Only `toText` adds leading zeros, so these two strings do not sort together.
console.log(Timestamps.toText(timestamp));
console.log(JSON.stringify({ timestamp }, Timestamps.bigintsAsText));

await client.getSeq("trial/tickets", 1, { first: 1n, claim: "order-17" });
await client.getSeqBatch([
  { key: "trial/tickets", count: 1, first: 1n },
  { key: "trial/seats", count: 3 },
]);

console.log(await client.peekSeq("trial/tickets"));
for await (const { key, next } of client.listSeqs()) console.log(`${key} continues at ${next}`);
for await (const { claim } of client.listClaims("trial/tickets", { number: 1n })) {
  console.log(claim);
}

try {
  await client.getSeq("trial/tickets", 1_000_000); // The default limit is 65,536 per call.
} catch (error) {
  if (!(error instanceof OracleError)) throw error;
  console.log(error.code, error.outcome);
}

console.log(`ticket ${await takeTicket(AbortSignal.timeout(10_000))}`);

await client.close();
await server.close();

/** Takes a number without a claim, and recovers it if the call is interrupted. */
async function takeTicket(signal: AbortSignal): Promise<bigint> {
  try {
    return (await client.getSeq("trial/tickets", 1, { signal })).start;
  } catch (error) {
    if (!(error instanceof OracleError) || error.code !== "TSO_OUTCOME_UNKNOWN") {
      throw error; // Nothing was allocated.
    }
    if (error.claim === undefined) {
      console.error("possible gap: the call had no session", error);
      throw error;
    }
    try {
      const options = { claim: error.claim, deadlineMs: 60_000 };
      return (await client.getSeq("trial/tickets", 1, options)).start;
    } catch {
      console.error("possible gap: the outcome of the first call is still unknown", error);
      throw error;
    }
  }
}
