/**
 * Invoices through `openHostLog`, against plain acknowledged appends to the same JetStream stream.
 * Three servers flush every entry, and each side has 64 callers. The three hosts run in this process,
 * and only during their own measurement.
 */
import { randomUUID } from "node:crypto";
import { type JetStreamClient, jetstream } from "@nats-io/jetstream";
import { createJetStreamLog } from "tsoracle/logs/jetstream";
import { Brokers, createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { startHost } from "../../examples/bring-your-own-log/host.ts";
import { encode } from "../../examples/bring-your-own-log/ledger.ts";
import { freePorts } from "../../examples/free-ports.ts";

const CALLERS = 64;
const WARM_UP_MS = 2_000;
const MEASURED_MS = 5_000;

type Call = (id: string) => Promise<unknown>;

/** @param rounds an odd number */
export async function compareWithAppends(rounds: number): Promise<void> {
  const brokers = new Brokers(await freePorts(9));
  const connection = await dial(brokers.servers);
  const results: { readonly ratio: number; readonly line: string }[] = [];
  for (let round = 0; round < rounds; round++) {
    const stream = `round-${round}`;
    await createStream(connection, stream);
    const invoices = await measureInvoices(brokers, stream);
    const appends = await measureAppends(jetstream(connection), stream);
    const ratio = invoices / appends;
    const line = `${invoices} invoices/s, ${appends} appends/s: ${ratio.toFixed(2)}`;
    results.push({ ratio, line });
    console.log(line);
  }
  const median = results.sort((one, other) => one.ratio - other.ratio)[Math.floor(rounds / 2)];
  console.log(`median of ${rounds}, on nats-server ${connection.info?.version}: ${median?.line}`);
  await connection.close();
  brokers.stop();
}

async function measureInvoices(brokers: Brokers, stream: string): Promise<number> {
  const backend = await createJetStreamLog({
    connection: { servers: [...brokers.servers] },
    monitoring: brokers.monitoring,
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
function measureAppends(client: JetStreamClient, stream: string): Promise<number> {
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
