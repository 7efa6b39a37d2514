/**
 * One process of an invoicing service. Its log is the topic or stream `billing`, and it publishes
 * each invoice to `invoices`, as JSON. docs/guides/your-own-log.md shows how to run three.
 *
 *     --peers A,B,C          the HTTP addresses of all processes, in the same order on each
 *     --node N               this process's place in that list, from 1
 *     --jetstream A,B,C      the JetStream servers, or
 *     --kafka A,B,C          the Kafka brokers
 *     --snapshots NAME       on Kafka, a directory that all processes share; on JetStream, a
 *                            bucket, `billing` by default
 *     --init                 allows the first start on this log
 *     --monitoring ADDRESS   serves the status, health checks and metrics
 *     --snapshot-entries N   the entries between snapshots, 10000 by default
 *     --delete-entries       deletes the entries that a snapshot covers, even those of other writers
 */
import { parseArgs } from "node:util";
import type { Leadership } from "tsoracle";
import { serveMonitoring } from "tsoracle/monitoring";
import { startHost } from "./host.ts";
import { createInvoiceServer } from "./http.ts";
import { encode } from "./ledger.ts";
import { type Publish, publishOutbox } from "./outbox.ts";

const { values: flags } = parseArgs({
  options: {
    peers: { type: "string" },
    node: { type: "string" },
    jetstream: { type: "string" },
    kafka: { type: "string" },
    snapshots: { type: "string" },
    init: { type: "boolean", default: false },
    monitoring: { type: "string" },
    "snapshot-entries": { type: "string", default: "10000" },
    "delete-entries": { type: "boolean", default: false },
  },
});
const deletesEntries = flags["delete-entries"];
const node = Number(flags.node);
const peers = flags.peers?.split(",") ?? [];
const [, hostname, port] = /^(.+):(\d+)$/.exec(peers[node - 1] ?? "") ?? [];
if (port === undefined) {
  throw new Error(
    `--node is ${flags.node}, but must be the place of a HOST:PORT in --peers, from 1`,
  );
}

const { backend, publish } = await connect();
const host = await startHost({
  backend,
  node,
  init: flags.init,
  snapshotEntries: Number(flags["snapshot-entries"]),
  logger: console,
});
if (flags.monitoring !== undefined) {
  await serveMonitoring({ server: host.server, listen: flags.monitoring });
}

let leadership: Leadership = { role: "unknown" };
createInvoiceServer(host, findLeader).listen(Number(port), hostname, () =>
  console.log(`listening on ${hostname}:${port}`),
);
void publishOutbox(host, publish, () => leadership.role === "leader");
for await (const next of host.log.leadership()) {
  leadership = next;
  console.log(`role: ${next.role}`);
}
await host.log.done; // The log has failed, and this rejection ends the process.

function findLeader(): string | undefined {
  const leader = leadership.role === "follower" ? leadership.leader?.node : undefined;
  return leader === undefined ? undefined : peers[leader - 1];
}

/** Imports only the chosen client, so that the other need not be installed. */
function connect() {
  const { jetstream, kafka, snapshots } = flags;
  if (jetstream && !kafka) return connectJetStream(jetstream.split(","), snapshots);
  if (kafka && snapshots && !jetstream) return connectKafka(kafka.split(","), snapshots);
  throw new Error("pass either --jetstream, or --kafka and --snapshots");
}

async function connectJetStream(servers: string[], snapshots = "billing") {
  const { jetstream } = await import("@nats-io/jetstream");
  const { dial } = await import("./brokers.ts");
  const { openJetStream } = await import("./log.ts");
  const connection = await dial(servers);
  const client = jetstream(connection);
  const publish: Publish = async (invoices) => {
    for (const invoice of invoices) await client.publish("invoices.issued", encode(invoice));
  };
  const backend = await openJetStream(connection, "billing", { deletesEntries, snapshots });
  return { backend, publish };
}

async function connectKafka(bootstrapBrokers: string[], directory: string) {
  const { ProduceAcks, Producer } = await import("@platformatic/kafka");
  const { openKafka } = await import("./kafka/log.ts");
  const client = { clientId: `billing-${node}`, bootstrapBrokers };
  const producer = new Producer({ ...client, acks: ProduceAcks.ALL });
  const publish: Publish = (invoices) =>
    producer.send({
      messages: invoices.map((invoice) => ({
        topic: "invoices",
        key: Buffer.from(invoice.sequence), // One key keeps a sequence in one partition.
        value: Buffer.from(encode(invoice)),
      })),
    });
  const backend = await openKafka({ client, topic: "billing", directory, deletesEntries });
  return { backend, publish };
}
