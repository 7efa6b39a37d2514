/** The example's output, and its backend under both conformance suites on real JetStream. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import type { NatsConnection } from "@nats-io/transport-node";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { Brokers, createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { listBackendTests } from "../../examples/bring-your-own-log/conformance.ts";
import { openJetStream } from "../../examples/bring-your-own-log/log.ts";
import { freePorts } from "../../examples/free-ports.ts";
import { InvoiceService } from "../support/invoice-service.ts";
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
  let count = 0;

  beforeAll(async () => {
    brokers = new Brokers(await freePorts(6), TOOLS_ENV);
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
    const local = await dial(line.replace("export BROKERS=", "").split(","));
    for (const name of ["billing", "invoices"]) await openJetStream(local, name);
    await local.close();
    child.kill();
    expect(await once(child, "exit")).toEqual([143, null]);
  });

  const create = async (options: object = { deletesEntries: true }) => {
    const name = `test-${++count}`;
    await createStream(connection, name);
    return openJetStream(connection, name, options);
  };
  for (const { name, run } of listBackendTests(create)) test(name, run);

  test.for([
    { options: {}, before: 3, left: 3 },
    { options: { deletesEntries: true }, before: 0, left: 3 },
    { options: { deletesEntries: true }, before: 1, left: 3 },
    { options: { deletesEntries: true }, before: 3, left: 1 },
  ])("trim($before) with $options leaves $left of 3 entries", async ({ options, before, left }) => {
    const backend = await create(options);
    for (const byte of [1, 2, 3]) await backend.append(Uint8Array.of(byte));
    await backend.trim(before);
    const { streams } = await jetstreamManager(connection);
    expect((await streams.info(`test-${count}`)).state.messages).toBe(left);
  });

  test("the service publishes every invoice, through automatic snapshots and a kill", {
    timeout: 300_000,
  }, async () => {
    for (const name of ["billing", "invoices", "saved"]) await createStream(connection, name);
    const messages: string[] = [];
    const consumer = await jetstream(connection).consumers.get("invoices");
    const reading = await consumer.consume({
      callback: (message) => void messages.push(message.string()),
    });
    onTestFinished(() => reading.stop());
    const flags = [`--jetstream=${brokers.servers}`, "--snapshots=saved"];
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

  test("each setting that can lose an entry is refused", async () => {
    const unsafe = {
      storage: "memory",
      num_replicas: 1,
      retention: "interest",
      max_age: 3_600e9,
      ...(!connection.info?.version.startsWith("2.10.") && { allow_msg_ttl: true }),
      max_msgs_per_subject: 9,
      discard: "old",
      allow_rollup_hdrs: true,
      deny_delete: false,
      max_msg_size: 1_024,
    } as const;
    const { streams } = await jetstreamManager(connection);
    await streams.add({ name: "unsafe", subjects: ["unsafe.>"], max_msgs: 99, ...unsafe });
    await new Objm(connection).create("unsafe");
    const message = await openJetStream(connection, "unsafe").catch(String);
    for (const setting of Object.keys(unsafe)) expect(message).toContain(`${setting} of unsafe is`);
    expect(message).toContain("num_replicas of OBJ_unsafe is 1, but must be at least 3");
  });
});
