/** The cases of `check-kafka.ts`, which passes the version of Kafka and its own folder. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { Consumer, Producer } from "@platformatic/kafka";
import type { LogBackend } from "tsoracle";
import { OracleClient } from "tsoracle/client";
import { createKafkaLog, type KafkaLogOptions } from "tsoracle/logs/kafka";
import { listBackendTests } from "../../../examples/bring-your-own-log/conformance.ts";
import { type Host, startHost } from "../../../examples/bring-your-own-log/host.ts";
import { storeInS3 } from "../../../examples/bring-your-own-log/s3-snapshots.ts";
import { freePorts } from "../../../examples/free-ports.ts";
import { InvoiceService, PROGRAMS, waitUntil } from "../../../test/support/invoice-service.ts";
import { type LogServers, runFaultSchedule } from "../../../test/support/log-faults.ts";
import { runPlannedStops } from "../../../test/support/planned-stops.ts";
import { EmbeddedPods } from "../../../test/support/processes/embedded-pods.ts";
import { issue, pair } from "../../../test/support/wire/certificates.ts";
import { KafkaBrokers, readPem, SESSION_MS, USER } from "./brokers.ts";
import { startS3Server } from "./s3-server.ts";
import { SAFE_CONFIGS, Topics } from "./topics.ts";

const LIMIT = { timeout: 900_000 };
const WAIT_MS = 60_000;

const [version = "", folder = ""] = process.argv.slice(2);
process.on("SIGINT", () => process.exit(130));
process.on("SIGTERM", () => process.exit(143));
const scratch = mkdtempSync(join(tmpdir(), "tsoracle-snapshots-"));
process.on("exit", () => rmSync(scratch, { recursive: true, force: true }));
const brokers = await KafkaBrokers.launch(version);
const client = { clientId: "check", bootstrapBrokers: brokers.addresses };
const topics = new Topics(brokers.addresses);
const opened: { close(): unknown }[] = [topics];
await topics.waitForReplicas();

after(async () => {
  await Promise.allSettled(opened.map((each) => each.close()));
  await Promise.allSettled(brokers.addresses.map((_, id) => brokers.kill(id)));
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
  const shape = { partitions: 2, replicas: 1 };
  await topics.create("unsafe", unsafe, shape);
  const message = await open("unsafe").then(() => "accepted", String);
  for (const [name, value] of Object.entries({ ...unsafe, ...shape })) {
    assert(message.includes(`${name} is ${value}, but`), message);
  }
  await assert.rejects(open("missing"), { code: "TSO_STORAGE", message: /topic missing/ });
});

test("a setting is accepted only by its own name", LIMIT, async () => {
  await topics.create("managed", { ...SAFE_CONFIGS, "flush.messages": "100" });
  await assert.rejects(open("managed", { acceptSettings: ["replicas"] }), /flush.messages is 100/);
  const backend = await open("managed", { acceptSettings: ["flush.messages"] });
  assert.equal(await backend.append(new Uint8Array(512 * 1024)), 1);
});

test("reads skip aborted messages, and trims delete only on request", LIMIT, async () => {
  await topics.create("shared");
  // The first transaction waits for the brokers to create their internal topic.
  const producer = new Producer({
    ...client,
    idempotent: true,
    transactionalId: "other",
    timeout: 25_000,
    retries: 60,
  });
  opened.push(producer);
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

test("every codec of Kafka's own producer is read", LIMIT, async () => {
  const codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
  const count = 1_200;
  await topics.create("compressed");
  await brokers.sendFromJava("compressed", count, codecs);
  const sent = codecs.flatMap((codec) => Array.from({ length: count }, (_, n) => `${codec}-${n}`));
  assert.deepEqual(await readThrough(await open("compressed"), sent.length), sent);
});

for (const mechanism of ["PLAIN", "SCRAM-SHA-512"]) {
  test(`one read over TLS with ${mechanism} outlasts its SASL session`, LIMIT, async () => {
    await topics.create(mechanism);
    const secure = {
      ...client,
      bootstrapBrokers: brokers.secureAddresses,
      tls: { ca: readPem("authority.pem") },
      sasl: { mechanism, ...USER },
    };
    const backend = await open(mechanism, { client: secure });
    const endsAt = performance.now() + 1.5 * SESSION_MS;
    let last = 0;
    for await (const page of backend.read(1, AbortSignal.timeout(WAIT_MS))) {
      if (page.length === 0) last = await backend.append(Buffer.from("entry"));
      else if (performance.now() > endsAt) break;
    }
    assert.equal((await readThrough(backend, last)).length, last);
    const openWith = (mistake: object) => open(mechanism, { client: { ...secure, ...mistake } });
    await Promise.all([
      assert.rejects(openWith({ sasl: { ...secure.sasl, password: "wrong" } }), /SASL/),
      assert.rejects(openWith({ tls: {} }), /certificate/),
    ]);
  });
}

test("a node restarts from an S3 bucket after its entries are deleted", LIMIT, async () => {
  await topics.create("bucket");
  mkdirSync(join(scratch, "s3/snapshots"), { recursive: true });
  const settings = await startS3Server(join(folder, "s3/bin/rclone"), join(scratch, "s3"));
  const openIn = (bucket: string, name: string) =>
    open("bucket", { snapshots: storeInS3(bucket, name, settings), deletesEntries: true });
  for (const number of [0, 1, 2]) {
    const host = await start(await openIn("snapshots", "billing"), { init: number === 0 });
    await issueAndCompact(host, number);
    await host.close();
  }
  assert.equal(readdirSync(join(scratch, "s3/snapshots/billing")).length, 1);
  await assert.rejects(start(await openIn("snapshots", "bill"), {}), /topic bucket has no data/);
  await assert.rejects(start(await openIn("snapshots", "bill"), { init: true }), {
    code: "TSO_STORAGE",
  });
  await assert.rejects((await openIn("misspelled", "billing")).loadSnapshot());
});

test("a copy of the backend of 0.5.0 shares its log and snapshots", LIMIT, async (context) => {
  if (version.startsWith("3.")) return context.skip("that backend needs a newer Fetch request");
  await topics.create("mixed");
  const directory = mkdtempSync(join(scratch, "mixed"));
  const { openKafka } = await import(join(folder, "copied/kafka/log.ts"));
  const old = await openKafka({ client, topic: "mixed", directory, deletesEntries: true });
  opened.push(old);
  const packaged = await open("mixed", { snapshots: directory, deletesEntries: true });
  const hosts: Host[] = [];
  for (const [node, backend] of [old, packaged, old, packaged].entries()) {
    const host = await start(backend, { node, init: node === 0 });
    hosts.push(host);
    await issueAndCompact(host, node);
  }
  for (const [node, host] of hosts.entries()) await issueAndCompact(host, hosts.length + node);
  for (const host of hosts) await host.close();
});

test("the client of that copy is refused", LIMIT, async () => {
  const withOldClient = await import(join(folder, "copied/dist/backends/logs/kafka/index.js"));
  await assert.rejects(withOldClient.createKafkaLog({ client, topic: "any", snapshots: scratch }), {
    code: "TSO_INVALID_OPTION",
    message: /2\.15.*1\.35\.0/,
  });
});

test("a node stops when its topic is replaced", LIMIT, async () => {
  await topics.create("replaced");
  const backend = await open("replaced");
  const host = await start(backend, { init: true });
  await issueAndCompact(host, 0);
  const stopped = assert.rejects(host.log.done, { code: "TSO_STORAGE" });
  await topics.delete("replaced");
  await topics.create("replaced");
  await host.issue("late").catch(() => undefined);
  await stopped;
});

test("the guide's service has at most 25 lines, and continues after a kill", LIMIT, async () => {
  await topics.create("guide");
  const [, sample = ""] =
    /```ts\n(.*?)\n```/s.exec(readFileSync("docs/guides/kafka.md", "utf8")) ?? [];
  assert(sample.split("\n").length <= 25);
  const address = `127.0.0.1:${await freePorts(1)}`;
  const program = sample
    .replace(/\["kafka-1.*?\]/, JSON.stringify(brokers.addresses))
    .replace("app-0:50551", address)
    .replace('topic: "billing"', 'topic: "guide"')
    .replace("/mnt/shared/billing", mkdtempSync(join(scratch, "guide")));
  writeFileSync("service.mts", program);
  const ca = issue("ca", { isCa: true });
  const own = pair(issue("node", { by: ca }));
  writeFileSync("tls.crt", own.cert);
  writeFileSync("tls.key", own.key);
  writeFileSync("client-ca.crt", ca.cert);
  const tls = { ca: ca.cert, ...pair(issue("billing", { by: ca })) };
  for (const [number, flags] of [["--init"], []].entries()) {
    const service = spawn(process.execPath, ["service.mts", "0", ...flags], { stdio: "inherit" });
    const oracle = OracleClient.connect(address, { tls });
    opened.push(oracle, { close: () => service.kill("SIGKILL") });
    await waitUntil("the service", () => oracle.getTs().then(Boolean, () => false));
    assert.equal((await oracle.getSeq("invoices", 1)).start, BigInt(number));
    await oracle.close();
    service.kill("SIGKILL");
    await once(service, "exit");
  }
});

describe("conformance", { concurrency: 4 }, () => {
  let count = 0;
  const create = async () => {
    const topic = `test-${++count}`;
    await topics.create(topic);
    return open(topic, { deletesEntries: true });
  };
  for (const { name, run } of listBackendTests(create)) test(name, LIMIT, run);
});

test(
  "a plain consumer receives dense invoices after the fault schedule",
  LIMIT,
  async (context) => {
    const names = [...PROGRAMS.map(({ log }) => log), "invoices"];
    for (const name of names) await topics.create(name);
    const services: InvoiceService[] = [];
    for (const program of PROGRAMS) {
      const snapshots = mkdtempSync(join(scratch, program.log));
      const flags = [`--kafka=${brokers.addresses}`, `--snapshots=${snapshots}`];
      const service = new InvoiceService(await freePorts(6), flags, program);
      context.after(() => service.stop());
      process.on("exit", () => service.stop());
      await service.start();
      services.push(service);
    }
    await runFaultSchedule(services, controlBrokers(names), console.log);
    const consumer = new Consumer({
      ...client,
      groupId: "accounting",
      timeout: 25_000,
      retries: 60,
    });
    context.after(() => consumer.close(true));
    const stream = await consumer.consume({
      topics: ["invoices"],
      mode: "earliest",
      autocommit: false,
      maxWaitTime: 500,
    });
    const messages: string[] = [];
    stream.on("data", ({ value }: { value: unknown }) => messages.push(String(value)));
    for (const service of services) await service.audit(messages);
    const counts = services.map(({ numbers }) => numbers.size).join(" and ");
    context.diagnostic(`${counts} dense invoices in ${messages.length} messages`);
  },
);

test("planned stops hand over, and lose no invoice", LIMIT, async (context) => {
  const topic = "planned-stops";
  await topics.create(topic);
  const snapshots = mkdtempSync(join(scratch, topic));
  const pods = new EmbeddedPods({ type: "kafka", brokers: brokers.addresses, topic, snapshots });
  context.after(() => pods.close());
  process.on("exit", () => void pods.close());
  await runPlannedStops(pods, controlBrokers([topic]), console.log).catch((error) => {
    console.error(pods.output);
    throw error;
  });
});

/** @param names the topics that must be replicated before the next fault */
function controlBrokers(names: readonly string[]): LogServers {
  return {
    count: brokers.addresses.length,
    kill: (id) => brokers.kill(id),
    restart: (id) => brokers.start(id),
    freeze: (id) => brokers.signal(id, "SIGSTOP"),
    thaw: (id) => brokers.signal(id, "SIGCONT"),
    waitUntilHealthy: () => topics.waitForReplicas(...names),
    appendPlainly: ({ log }, bytes) => topics.append(log, bytes),
  };
}

async function open(topic: string, options: Partial<KafkaLogOptions> = {}): Promise<LogBackend> {
  const snapshots = mkdtempSync(join(scratch, topic));
  const backend = await createKafkaLog({ client, topic, snapshots, ...options });
  opened.push(backend);
  return backend;
}

/** Starts a node that leads only when the case says so. */
async function start(backend: LogBackend, { node = 0, init = false }): Promise<Host> {
  const patience = { electionTimeoutMs: Number.POSITIVE_INFINITY, deadlineMs: WAIT_MS };
  const host = await startHost({ backend, node, init, ...patience });
  opened.push(host);
  return host;
}

/** Checks that a new order gets `number`, and that the first order has kept its own. */
async function issueAndCompact(host: Host, number: number): Promise<void> {
  await host.log.lead();
  const isIssued = async () => (await host.issue(`order-${number}`)) !== undefined;
  await waitUntil("the oracle to take over", isIssued);
  assert.equal(await host.issue(`order-${number}`), number);
  assert.equal(await host.issue("order-0"), 0);
  await host.log.compact();
}

async function readThrough(backend: LogBackend, last: number): Promise<string[]> {
  const values: string[] = [];
  for await (const page of backend.read(1, AbortSignal.timeout(WAIT_MS))) {
    for (const { bytes } of page) values.push(Buffer.from(bytes).toString().trimEnd());
    if (page.at(-1)?.position === last) break;
  }
  return values;
}
