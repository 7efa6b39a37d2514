/** The example's output, and its service on real JetStream. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { jetstreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "@nats-io/transport-node";
import { createJetStreamLog } from "tsoracle/logs/jetstream";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { Brokers, createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { freePorts } from "../../examples/free-ports.ts";
import { InvoiceService } from "../support/invoice-service.ts";
import { consumeInvoices, formatFlags } from "../support/jetstream-servers.ts";
import { exampleOutput } from "../support/processes/examples.ts";
import { reservePorts } from "../support/processes/ports.ts";
import { isMissing, TOOLS_ENV } from "../support/tools.ts";

const STORY = `
an older service has appended 30 orders, as plain JSON
issued invoices 0 to 9
killing the leader, with invoices in flight
issued invoices 10 to 19
saved one snapshot of the ledger and the oracle, and trimmed the log
host 1 has restarted from that snapshot, and leads again
issued invoices 20 to 29
all 3 hosts have 30 invoices, without a gap or a duplicate
`;

afterEach(() => vi.unstubAllEnvs());

test("without nats-server, the example says so and uses a log in its process", async () => {
  vi.stubEnv("PATH", "/nonexistent");
  expect(await exampleOutput("bring-your-own-log/main")).toBe(
    `nats-server 2.10 or later is not installed, so the log is in this process${STORY}`,
  );
});

describe.skipIf(isMissing("nats-server"))("on JetStream", () => {
  let brokers: Brokers;
  let connection: NatsConnection;

  beforeAll(async () => {
    brokers = new Brokers(await freePorts(9), TOOLS_ENV);
    connection = await dial(brokers.servers);
    await createStream(connection, "ready");
  }, 120_000);
  afterAll(() => connection.close().finally(() => brokers.stop()), 120_000);

  test("the example issues invoices through a kill and a trim", async () => {
    vi.stubEnv("PATH", TOOLS_ENV.PATH);
    expect(await exampleOutput("bring-your-own-log/main")).toBe(
      `the log is a stream on three JetStream servers${STORY}`,
    );
  });

  test("the local brokers of the guide have the service's streams, and stop on SIGTERM", async () => {
    const args = ["--import", "tsx", "examples/bring-your-own-log/local-brokers.ts"];
    const child = spawn(process.execPath, args, { env: TOOLS_ENV });
    onTestFinished(() => void child.kill());
    const [line] = await once(createInterface(child.stdout), "line");
    const [, servers = "", urls = ""] = /^export BROKERS=(\S+) MONITORING=(\S+)$/.exec(line) ?? [];
    const local = { connection: { servers: servers.split(",") }, monitoring: urls.split(",") };
    for (const names of [{ stream: "billing", snapshots: "billing-2" }, { stream: "invoices" }]) {
      await (await createJetStreamLog({ ...local, ...names })).close();
    }
    child.kill();
    expect(await once(child, "exit")).toEqual([143, null]);
  });

  test("the service publishes every invoice, through automatic snapshots and a kill", {
    timeout: 300_000,
  }, async () => {
    for (const name of ["billing", "invoices", "saved"]) await createStream(connection, name);
    const messages = await consumeInvoices(connection);
    const flags = [...formatFlags(brokers), "--snapshots=saved"];
    const service = new InvoiceService(await reservePorts(6), flags);
    onTestFinished(() => service.stop());
    await service.start();
    await service.issueDuring();
    await service.issueDuring(() => service.killLeader());
    await service.audit(messages);
    expect(await service.readMetrics()).toMatch(/^tsoracle_log_applied_slot [1-9]/m);
    const { streams } = await jetstreamManager(connection);
    await expect
      .poll(async () => (await streams.info("billing")).state.first_seq)
      .toBeGreaterThan(1);
    expect((await streams.info("OBJ_billing")).state.messages).toBe(0);
  });
});
