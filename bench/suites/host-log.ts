/**
 * Invoices through `openHostLog`, against plain acknowledged appends to the same JetStream stream.
 * Three servers flush every entry, and each side has 64 callers. The three hosts run in this process,
 * and only during their own measurement. It needs nats-server, and takes about 80 seconds.
 *
 *     npm run bench -- host-log [--rounds 5]
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { parseArgs } from "node:util";
import { jetstream } from "@nats-io/jetstream";
import { createJetStreamLog } from "tsoracle/logs/jetstream";
import { Brokers, createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { startHost } from "../../examples/bring-your-own-log/host.ts";
import { encode } from "../../examples/bring-your-own-log/ledger.ts";
import { freePorts } from "../../examples/free-ports.ts";

const CALLERS = 64;
const WARM_UP_MS = 2_000;
const MEASURED_MS = 5_000;

type Call = (id: string) => Promise<unknown>;

const { values: flags } = parseArgs({ options: { rounds: { type: "string", default: "5" } } });
const rounds = Number(flags.rounds);
assert(rounds % 2 === 1, `--rounds is ${flags.rounds}, but must be a positive odd number`);

const brokers = new Brokers(await freePorts(6));
const connection = await dial(brokers.servers);
const results: { readonly ratio: number; readonly line: string }[] = [];
for (let round = 0; round < rounds; round++) {
  const stream = `round-${round}`;
  await createStream(connection, stream);
  const invoices = await measureInvoices(stream);
  const appends = await measureAppends(stream);
  const ratio = invoices / appends;
  const line = `${invoices} invoices/s, ${appends} appends/s: ${ratio.toFixed(2)}`;
  results.push({ ratio, line });
  console.log(line);
}
const median = results.sort((one, other) => one.ratio - other.ratio)[Math.floor(rounds / 2)];
console.log(`median of ${rounds}, on nats-server ${connection.info?.version}: ${median?.line}`);
await connection.close();
brokers.stop();

async function measureInvoices(stream: string): Promise<number> {
  const backend = await createJetStreamLog({
    connection: { servers: [...brokers.servers] },
    stream,
  });
  const leader = await startHost({ backend, node: 1, init: true });
  await leader.log.lead();
  for await (const { type } of leader.server.states()) if (type === "serving") break;
  const followers = await Promise.all([2, 3].map((node) => startHost({ backend, node })));
  const rate = await measureRate(async (id) => {
    if ((await leader.issue(id)) === undefined) throw new Error("the leader has changed");
  });
  for (const host of [leader, ...followers]) await host.close();
  await backend.close();
  return rate;
}

/** Uses the client directly, so that any cost of the backend counts against the invoices. */
function measureAppends(stream: string): Promise<number> {
  const client = jetstream(connection);
  return measureRate((id) => client.publish(`${stream}.orders`, encode({ type: "order", id })));
}

async function measureRate(call: Call): Promise<number> {
  await callFor(WARM_UP_MS, call);
  return callFor(MEASURED_MS, call);
}

/** Returns the calls per second. */
async function callFor(durationMs: number, call: Call): Promise<number> {
  let calls = 0;
  const began = performance.now();
  const repeat = async (): Promise<void> => {
    for (; performance.now() - began < durationMs; calls++) await call(randomUUID());
  };
  await Promise.all(Array.from({ length: CALLERS }, repeat));
  return Math.round((1_000 * calls) / (performance.now() - began));
}
