/**
 * A process of `InvoiceService` that uses `embedMachines`. It takes the flags of the example's
 * service and publishes to the same place, but has a separate log and sequence. It forwards no
 * request, so a follower's calls travel through the log.
 */
import { createServer } from "node:http";
import { parseArgs } from "node:util";
import { type LogBackend, openHostLog } from "tsoracle";
import { defineMachine, embedMachines, table } from "tsoracle/app";
import { CONNECTION_FLAGS, connect } from "../../../../examples/bring-your-own-log/connect.ts";
import { Ledger } from "../../../../examples/bring-your-own-log/ledger.ts";
import { EMBEDDED } from "../../invoice-service.ts";

const { sequence } = EMBEDDED;
const { values: flags } = parseArgs({
  options: {
    ...CONNECTION_FLAGS,
    peers: { type: "string" },
    node: { type: "string" },
    init: { type: "boolean", default: false },
    listen: { type: "string" },
    monitoring: { type: "string" },
    "snapshot-entries": { type: "string" },
  },
});
const node = Number(flags.node);
const { hostname, port } = new URL(`http://${flags.peers?.split(",")[node - 1]}`);

const ledger = defineMachine({
  state: { invoices: table<string, number>() },
  feed: { retentionBytes: 64_000_000 },
  commands: {
    issue({ invoices }, order: string, tx) {
      if (!invoices.has(order)) invoices.set(order, Number(tx.nextNumber(sequence, { first: 0n })));
      return invoices.get(order);
    },
  },
});

const { publish } = await connect(flags);
// The hand-written machine skips the plain entries with which the schedule probes the log.
const { machine, start } = embedMachines({ ledger, probes: new Ledger() });
const log = await openHostLog({
  backend: await openBackend(),
  machine,
  hostChannel: "probes",
  node,
  init: flags.init,
  snapshotEntries: Number(flags["snapshot-entries"]),
  logger: console,
});
const app = await start(log);
app.consume(
  "ledger",
  "publisher",
  async ({ writes }) => {
    for (const write of writes) {
      if (write.type !== "set") continue;
      await publish([{ sequence, number: write.row, order: write.key, cents: 0 }]);
    }
  },
  { from: "start" },
);

createServer(async ({ url = "" }, response) => {
  try {
    const number = await app.machines.ledger.issue(url.replace("/invoices/", ""));
    response.end(JSON.stringify({ number }));
  } catch (error) {
    process.stderr.write(`${url} has failed: ${error}\n`);
    response.writeHead(503).end();
  }
}).listen(Number(port), hostname, () => process.stdout.write(`listening on ${hostname}:${port}\n`));
for await (const { role } of log.leadership()) process.stdout.write(`role: ${role}\n`);
await app.done; // The application has failed, and this rejection ends the process.

async function openBackend(): Promise<LogBackend> {
  const { jetstream, kafka, postgres, snapshots, "delete-entries": deletesEntries } = flags;
  if (jetstream) {
    const { createJetStreamLog } = await import("tsoracle/logs/jetstream");
    const connection = { servers: jetstream.split(",") };
    const monitoring = flags["jetstream-monitoring"]?.split(",");
    return createJetStreamLog({ connection, monitoring, stream: EMBEDDED.log, deletesEntries });
  }
  if (kafka && snapshots) {
    const { createKafkaLog } = await import("tsoracle/logs/kafka");
    const client = { clientId: EMBEDDED.log, bootstrapBrokers: kafka.split(",") };
    return createKafkaLog({ client, topic: EMBEDDED.log, snapshots, deletesEntries });
  }
  if (!postgres) throw new Error("the flags name no log");
  const { createPostgresLog } = await import("tsoracle/logs/postgres");
  return createPostgresLog({
    connection: postgres,
    table: `${EMBEDDED.schema}.events`,
    snapshots: `${EMBEDDED.schema}.snapshots`,
    deletesEntries,
  });
}
