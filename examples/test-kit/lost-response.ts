/**
 * `armFailures` drops a response in this process, and the client's retry leaves no gap.
 *
 *     npx tsx examples/test-kit/lost-response.ts
 */
import { memoryDriver } from "tsoracle";
import { OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { armFailures } from "tsoracle/testing";

const driver = memoryDriver();
const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
const client = OracleClient.connect([server.address ?? ""]);
console.log("before:", (await client.getSeq("orders")).start);

const armed = armFailures("client/before-delivery=drop@1");
console.log("with a lost response:", (await client.getSeq("orders")).start);
console.log("failures:", armed.happened.get("client/before-delivery"));
armed.disarm();

await client.close();
await server.close();
await driver.close();
