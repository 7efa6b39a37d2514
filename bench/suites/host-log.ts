/**
 * Invoices through `openHostLog`, against plain acknowledged appends to the same JetStream stream.
 * Three servers flush every entry, and each side has 64 callers. The three hosts run in this process,
 * and only during their own measurement. It needs nats-server.
 *
 *     npm run bench -- host-log
 */
import { randomUUID } from "node:crypto";
import { Brokers, createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { startHost } from "../../examples/bring-your-own-log/host.ts";
import { encode } from "../../examples/bring-your-own-log/ledger.ts";
import { openJetStream } from "../../examples/bring-your-own-log/log.ts";
import { freePorts } from "../../examples/free-ports.ts";

const CALLERS = 64;
const ROUNDS = 5;
const MEASURED_MS = 3_000;

const brokers = new Brokers(await freePorts(6));
const connection = await dial(brokers.servers);
const ratios: number[] = [];
for (let round = 0; round < ROUNDS; round++) {
  await createStream(connection, `round-${round}`);
  const backend = await openJetStream(connection, `round-${round}`);
  const leader = await startHost({ backend, node: 1, init: true });
  await leader.log.lead();
  for await (const { type } of leader.server.states()) if (type === "serving") break;
  const followers = await Promise.all([2, 3].map((node) => startHost({ backend, node })));
  const invoices = await measureRate(async (id) => {
    if ((await leader.issue(id)) === undefined) throw new Error("the leader has changed");
  });
  for (const host of [leader, ...followers]) await host.close();
  const appends = await measureRate((id) => backend.append(encode({ type: "order", id })));
  ratios.push(invoices / appends);
  console.log(`${invoices} invoices/s, ${appends} appends/s: ${(invoices / appends).toFixed(2)}`);
}
const median = ratios.sort((one, other) => one - other)[Math.floor(ROUNDS / 2)];
console.log(`median of ${ROUNDS} rounds: ${median?.toFixed(2)}`);
await connection.close();
brokers.stop();

async function measureRate(call: (id: string) => Promise<unknown>): Promise<number> {
  let calls = 0;
  const began = performance.now();
  const repeat = async (): Promise<void> => {
    for (; performance.now() - began < MEASURED_MS; calls++) await call(randomUUID());
  };
  await Promise.all(Array.from({ length: CALLERS }, repeat));
  return Math.round((1_000 * calls) / (performance.now() - began));
}
