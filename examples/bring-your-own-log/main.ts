/**
 * An oracle on a log that an application already has (log.ts). Each of three nodes applies the log
 * to an `OracleMachine` and serves it. The leader changes twice, and order numbers continue without
 * a gap.
 *
 *     npx tsx examples/bring-your-own-log/main.ts
 */
import { logDriver, OracleMachine } from "tsoracle";
import { OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { LogNode, SharedLog } from "./log.ts";

const log = new SharedLog();
const addresses = new Map<number, string>();
const first = await start(1);
const second = await start(2);
const third = await start(3);
const client = OracleClient.connect([...addresses.values()]);
let last = 0n;
let next = 0n;

await first.lead();
await order("node 1 leads:");
await order("             ");
await second.lead();
await order("node 2 leads:");
await third.lead();
await order("node 3 leads:");

const late = await first.log.propose(new Uint8Array());
console.log(`a proposal on node 1 is refused: ${late.type}, ${"reason" in late && late.reason}`);
for (const node of [first, second, third]) {
  await node.log.barrier();
  if (node.machine.state.sequence("orders")?.next !== next) {
    throw new Error("the nodes have different states");
  }
}
console.log(`on all three nodes the next order number is ${next}`);

await client.close();
for (const node of [first, second, third]) await node.close();

/** Takes three order numbers and a timestamp, and checks them against the previous ones. */
async function order(heading: string): Promise<void> {
  const { start, count } = await client.getSeq("orders", 3);
  const timestamp = await client.getTs();
  console.log(`${heading} orders ${start} to ${start + BigInt(count) - 1n}, at ${timestamp}`);
  if (start !== next || timestamp <= last) {
    throw new Error(`expected order ${next}, and a timestamp above ${last}`);
  }
  next = start + BigInt(count);
  last = timestamp;
}

async function start(node: number) {
  const machine = new OracleMachine();
  const logNode = new LogNode({ node, log, machine });
  const driver = logDriver({ log: logNode, machine, endpointOf: (id) => addresses.get(id) });
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0", heartbeatMs: 0 });
  addresses.set(node, server.address ?? "");
  return {
    log: logNode,
    machine,
    lead: () => logNode.lead(),
    close: async () => {
      await server.close();
      await driver.close();
      logNode.close();
    },
  };
}
