/**
 * Tests the Kafka backend of examples/bring-your-own-log on three real brokers, and then its service
 * while hosts and brokers are killed. It needs Maven and Java 17.
 *
 *     npx tsx scripts/check-kafka.ts
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { Admin, Consumer, Producer } from "@platformatic/kafka";
import type { LogBackend } from "tsoracle";
import { listBackendTests } from "../examples/bring-your-own-log/conformance.ts";
import { openKafka } from "../examples/bring-your-own-log/kafka/log.ts";
import { SAFE_TOPIC } from "../examples/bring-your-own-log/kafka/settings.ts";
import { freePorts } from "../examples/free-ports.ts";
import { InvoiceService, waitUntil } from "../test/support/invoice-service.ts";
import { KafkaBrokers } from "./kafka/brokers.ts";

const IDS = [0, 1, 2];
const LIMIT = { timeout: 900_000 };

process.on("SIGINT", () => process.exit(130));
process.on("SIGTERM", () => process.exit(143));
const scratch = mkdtempSync(join(tmpdir(), "tsoracle-snapshots-"));
process.on("exit", () => rmSync(scratch, { recursive: true, force: true }));
const brokers = await KafkaBrokers.launch();
const client = { clientId: "check", bootstrapBrokers: brokers.addresses, timeout: 25_000 };
const admin = new Admin(client);
/** One client for each broker, because they learn of a new topic at different times. */
const observers = brokers.addresses.map(
  (address) => new Admin({ ...client, bootstrapBrokers: [address], retries: 0 }),
);
const clients: { close(): unknown }[] = [admin, ...observers];
let topicCount = 0;
await waitForReplicas();

describe("on three Kafka brokers", () => {
  after(async () => {
    await Promise.allSettled(clients.map((each) => each.close()));
    await Promise.all(IDS.map((id) => brokers.kill(id)));
  });

  test("each unsafe setting of a topic is refused", LIMIT, async () => {
    const unsafe = {
      "cleanup.policy": "compact",
      "retention.ms": "60000",
      "retention.bytes": "1000000",
      "unclean.leader.election.enable": "true",
      "flush.messages": "100",
      "min.insync.replicas": "1",
      "max.message.bytes": "1024",
    };
    const configs = Object.entries(unsafe).map(([name, value]) => ({ name, value }));
    await createTopic("unsafe", { partitions: 2, replicas: 1, configs });
    const message = await open("unsafe").then(() => "accepted", String);
    for (const [name, value] of Object.entries({ ...unsafe, partitions: 2, replicas: 1 })) {
      assert(message.includes(`${name} is ${value}, but`), message);
    }
  });

  test("reads skip aborted messages, and trims delete only on request", LIMIT, async () => {
    await createTopic("shared");
    // The first transaction waits for the brokers to create their internal topic.
    const producer = new Producer({
      ...client,
      idempotent: true,
      transactionalId: "other",
      retries: 60,
    });
    clients.push(producer);
    for (const end of ["abort", "commit", "abort"] as const) {
      const transaction = await producer.beginTransaction();
      await transaction.send({ messages: [{ topic: "shared", value: Buffer.from(end) }] });
      await transaction[end]();
    }
    const backend = await open("shared");
    const last = await backend.append(Buffer.from("last"));
    await backend.trim(last);
    assert.deepEqual(await readThrough(backend, last), ["commit", "last"]);
    await (await open("shared", { deletesEntries: true })).trim(last);
    assert.deepEqual(await readThrough(backend, last), ["last"]);
  });

  describe("conformance", { concurrency: 4 }, () => {
    const create = async () => {
      const topic = `test-${++topicCount}`;
      await createTopic(topic);
      return open(topic, { deletesEntries: true });
    };
    for (const { name, run } of listBackendTests(create)) test(name, LIMIT, run);
  });

  test(
    "a plain consumer receives every invoice, although hosts and brokers are killed",
    LIMIT,
    async (context) => {
      for (const topic of ["billing", "invoices"]) await createTopic(topic);
      const service = new InvoiceService(await freePorts(6), [
        `--kafka=${brokers.addresses}`,
        `--snapshots=${scratch}`,
      ]);
      context.after(() => service.stop());
      process.on("exit", () => service.stop());
      await service.start();
      for (const topic of ["billing", "invoices"]) {
        const { topics } = await admin.metadata({ topics: [topic], forceUpdate: true });
        const leader = topics.get(topic)?.partitions[0]?.leader ?? -1;
        await service.issueDuring(() => brokers.kill(leader));
        brokers.start(leader);
        await waitForReplicas("billing", "invoices");
        await service.issueDuring(() => service.killLeader());
      }
      const consumer = new Consumer({ ...client, groupId: "accounting", retries: 60 });
      context.after(() => consumer.close(true));
      const stream = await consumer.consume({
        topics: ["invoices"],
        mode: "earliest",
        autocommit: false,
        maxWaitTime: 500,
      });
      const messages: string[] = [];
      stream.on("data", ({ value }) => messages.push(String(value)));
      await service.audit(messages);
      context.diagnostic(`${service.numbers.size} dense invoices in ${messages.length} messages`);
    },
  );
});

async function createTopic(topic: string, settings = SAFE_TOPIC): Promise<void> {
  await admin.createTopics({ topics: [topic], ...settings });
  await waitForReplicas(topic);
}

/** Waits until every broker knows the others, and that all replicas of the topics are in sync. */
async function waitForReplicas(...topics: string[]): Promise<void> {
  for (const observer of observers) {
    await waitUntil(`three brokers with the topics [${topics}]`, async () => {
      const seen = await observer.metadata({ topics, forceUpdate: true }).catch(() => undefined);
      const isInSync = (topic: string) =>
        seen?.topics
          .get(topic)
          ?.partitions.every(({ isr, replicas }) => isr.length === replicas.length);
      return seen?.brokers.size === IDS.length && topics.every(isInSync);
    });
  }
}

async function open(topic: string, options = {}): Promise<LogBackend> {
  const directory = mkdtempSync(join(scratch, topic));
  const backend = await openKafka({ client, topic, directory, ...options });
  clients.push(backend);
  return backend;
}

async function readThrough(backend: LogBackend, last: number): Promise<string[]> {
  const values: string[] = [];
  for await (const page of backend.read(1, AbortSignal.timeout(60_000))) {
    values.push(...page.map(({ bytes }) => Buffer.from(bytes).toString()));
    if (page.at(-1)?.position === last) break;
  }
  return values;
}
