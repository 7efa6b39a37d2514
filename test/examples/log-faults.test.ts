/** The fault schedule on JetStream and PostgreSQL. scripts/check-kafka.ts runs it on Kafka. */
import { describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { InvoiceService } from "../support/invoice-service.ts";
import { consumeInvoices, JetStreamServers } from "../support/jetstream-servers.ts";
import { type LogServers, runFaultSchedule } from "../support/log-faults.ts";
import { FailoverPair } from "../support/postgres/failover-pair.ts";
import { LOG_SCHEMA } from "../support/postgres/log-schema.ts";
import { reservePorts } from "../support/processes/ports.ts";
import { isNightly } from "../support/seeds.ts";
import { isMissing, TOOLS_ENV } from "../support/tools.ts";

describe.runIf(isNightly)("invoices stay dense, and resume in time", { timeout: 900_000 }, () => {
  test.skipIf(isMissing("nats-server"))("on JetStream", async () => {
    const servers = new JetStreamServers(await reservePorts(6), TOOLS_ENV);
    onTestFinished(() => servers.stop());
    const connection = await dial(servers.servers);
    onTestFinished(() => connection.close());
    for (const name of ["billing", "invoices"]) await createStream(connection, name);
    const service = await runService(servers, `--jetstream=${servers.servers}`);
    await service.audit(await consumeInvoices(connection));
  });

  test.skipIf(isMissing("postgres"))("on PostgreSQL", async () => {
    const servers = await FailoverPair.start();
    onTestFinished(() => servers.close());
    await servers.primary.sql(LOG_SCHEMA);
    await servers.primary.sql("CREATE TABLE invoices (id bigserial, message json)");
    const service = await runService(servers, `--postgres=${servers.url}`);
    const readMessages = async () => {
      const rows = await servers.primary.sql("SELECT message::text FROM invoices ORDER BY id");
      return new Set(rows.map(({ message }) => String(message)));
    };
    await expect.poll(readMessages).toHaveLength(service.numbers.size);
    await service.audit([...(await readMessages())]);
  });
});

async function runService(servers: LogServers, flag: string): Promise<InvoiceService> {
  const service = new InvoiceService(await reservePorts(6), [flag]);
  onTestFinished(() => service.stop());
  onTestFailed(() => void process.stderr.write(service.output));
  await service.start();
  await runFaultSchedule(service, servers, (line) => process.stdout.write(`${line}\n`));
  return service;
}
