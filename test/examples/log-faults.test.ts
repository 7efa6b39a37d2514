/** The fault schedule on JetStream and PostgreSQL. check-kafka.ts runs it on Kafka. */
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { InvoiceService, PROGRAMS } from "../support/invoice-service.ts";
import { consumeInvoices, formatFlags, JetStreamServers } from "../support/jetstream-servers.ts";
import { type LogServers, runFaultSchedule } from "../support/log-faults.ts";
import { runPlannedStops } from "../support/planned-stops.ts";
import { formatLogSchema, LOG_SCHEMA } from "../support/postgres/log-schema.ts";
import { EmbeddedPods, type PodLog } from "../support/processes/embedded-pods.ts";
import { reservePorts } from "../support/processes/ports.ts";
import { isNightly } from "../support/seeds.ts";
import { isMissing, TOOLS_ENV } from "../support/tools.ts";
import { FailoverPair } from "./failover-pair.ts";

describe.runIf(isNightly)("invoices stay dense, and resume in time", { timeout: 900_000 }, () => {
  test.skipIf(isMissing("nats-server"))("on JetStream", async () => {
    const servers = new JetStreamServers(await reservePorts(9), TOOLS_ENV);
    onTestFinished(() => servers.stop());
    const connection = await dial(servers.servers);
    onTestFinished(() => connection.close());
    for (const { log } of PROGRAMS) await createStream(connection, log);
    await createStream(connection, "invoices");
    const services = await runServices(servers, formatFlags(servers));
    const messages = await consumeInvoices(connection);
    for (const service of services) await service.audit(messages);
  });

  test.skipIf(isMissing("postgres"))("on PostgreSQL", async () => {
    const servers = await FailoverPair.start();
    onTestFinished(() => servers.close());
    for (const { schema } of PROGRAMS) await servers.primary.sql(formatLogSchema(schema));
    await servers.primary.sql("CREATE TABLE invoices (id bigserial, message json)");
    const services = await runServices(servers, [`--postgres=${servers.url}`]);
    const readMessages = async () => {
      const rows = await servers.primary.sql("SELECT message::text FROM invoices ORDER BY id");
      return new Set(rows.map(({ message }) => String(message)));
    };
    const issued = services.reduce((sum, { numbers }) => sum + numbers.size, 0);
    await expect.poll(readMessages).toHaveLength(issued);
    for (const service of services) await service.audit([...(await readMessages())]);
  });
});

describe.runIf(isNightly)(
  "planned stops hand over, and lose no invoice",
  { timeout: 900_000 },
  () => {
    test.skipIf(isMissing("nats-server"))("on JetStream", async () => {
      const servers = new JetStreamServers(await reservePorts(9), TOOLS_ENV);
      onTestFinished(() => servers.stop());
      const connection = await dial(servers.servers);
      onTestFinished(() => connection.close());
      await createStream(connection, "billing");
      await runPods(servers, {
        type: "jetstream",
        servers: servers.servers,
        monitoring: servers.monitoring,
        stream: "billing",
      });
    });

    test.skipIf(isMissing("postgres"))("on PostgreSQL", async () => {
      const servers = await FailoverPair.start();
      onTestFinished(() => servers.close());
      await servers.primary.sql(LOG_SCHEMA);
      await runPods(servers, { type: "postgres", url: servers.url });
    });
  },
);

async function runPods(servers: LogServers, log: PodLog): Promise<void> {
  const pods = new EmbeddedPods(log);
  onTestFinished(() => pods.close());
  onTestFailed(() => void process.stderr.write(pods.output));
  await runPlannedStops(pods, servers, (line) => process.stdout.write(`${line}\n`));
}

async function runServices(
  servers: LogServers,
  flags: string[],
): Promise<readonly InvoiceService[]> {
  const services: InvoiceService[] = [];
  for (const program of PROGRAMS) {
    const service = new InvoiceService(await reservePorts(6), flags, program);
    onTestFinished(() => service.stop());
    onTestFailed(() => void process.stderr.write(`${program.name}:\n${service.output}`));
    await service.start();
    services.push(service);
  }
  await runFaultSchedule(services, servers, (line) => process.stdout.write(`${line}\n`));
  return services;
}
