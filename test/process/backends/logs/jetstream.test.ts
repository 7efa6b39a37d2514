/** The JetStream backend of `openHostLog`, on real servers. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type JetStreamManager, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Brokers, createStream, dial } from "../../../../examples/bring-your-own-log/brokers.ts";
import { listBackendTests } from "../../../../examples/bring-your-own-log/conformance.ts";
import {
  createJetStreamLog,
  type JetStreamLogOptions,
} from "../../../../src/backends/logs/jetstream/index.ts";
import type { LogBackend } from "../../../../src/index.ts";
import { OracleMachine, openHostLog } from "../../../../src/index.ts";
import {
  expectSharedLog,
  expectStoredLog,
  readStoredLog,
} from "../../../support/host-log/upgrade.ts";
import { JetStreamServers } from "../../../support/jetstream-servers.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { nightlyOnly } from "../../../support/seeds.ts";
import { isMissing, TOOLS_ENV } from "../../../support/tools.ts";
import { until } from "../../../support/until.ts";
import { issue } from "../../../support/wire/certificates.ts";
import { FaultProxy } from "../../../support/wire/fault-proxy.ts";

const ENTRY = Uint8Array.of(1);

test.skipIf(isMissing("nats-server"))(
  "a first start survives the loss of the bucket's leader, and the next one does without it",
  async () => {
    const brokers = new JetStreamServers(await reservePorts(9), TOOLS_ENV);
    onTestFinished(() => brokers.stop());
    const nats = await dial(brokers.servers);
    onTestFinished(() => nats.close());
    await createStream(nats, "billing");
    await brokers.waitUntilHealthy();
    const { cluster } = await (await jetstreamManager(nats)).streams.info("OBJ_billing");
    const { servers, monitoring } = brokers;
    const options = { connection: { servers: [...servers] }, monitoring, stream: "billing" };
    const backend = await createJetStreamLog(options);
    onTestFinished(() => backend.close());
    let killing: Promise<void> | undefined;
    const saveSnapshot: LogBackend["saveSnapshot"] = async (position, bytes) => {
      killing ??= brokers.kill(Number(cluster?.leader?.at(-1)));
      await killing;
      return backend.saveSnapshot(position, bytes);
    };
    const first = { machine: new OracleMachine(), node: 1, init: true };
    await (await openHostLog({ ...first, backend: { ...backend, saveSnapshot } })).close();

    const next = await createJetStreamLog(options);
    onTestFinished(() => next.close());
    expect(await next.loadSnapshot()).toBeDefined();
  },
);

describe.skipIf(isMissing("nats-server"))("on JetStream", () => {
  let brokers: Brokers;
  let nats: NatsConnection;
  let manager: JetStreamManager;
  let count = 0;
  /** The stream that was created last. */
  let stream = "ready";

  beforeAll(async () => {
    brokers = new Brokers(await reservePorts(9), TOOLS_ENV);
    nats = await dial(brokers.servers);
    await createStream(nats, stream);
    manager = await jetstreamManager(nats);
  }, 120_000);
  afterAll(() => nats.close().finally(() => brokers.stop()), 120_000);

  async function open(options: Partial<JetStreamLogOptions>) {
    const connection = { servers: [...brokers.servers] };
    const backend = await createJetStreamLog({
      connection,
      monitoring: brokers.monitoring,
      stream,
      ...options,
    });
    onTestFinished(() => backend.close());
    return backend;
  }

  async function create(options: Partial<JetStreamLogOptions> = { deletesEntries: true }) {
    stream = `test-${++count}`;
    await createStream(nats, stream);
    return open(options);
  }

  async function createBehindProxy(filtersOf?: Parameters<typeof FaultProxy.start>[1]) {
    const proxy = await FaultProxy.start(brokers.servers[0] ?? "", filtersOf);
    onTestFinished(() => proxy.close());
    const servers = [proxy.address, ...brokers.servers];
    return { proxy, backend: await create({ connection: { servers, noRandomize: true } }) };
  }

  const readState = async (name: string) => (await manager.streams.info(name)).state;

  /** Returns a read that has yielded the log's only entry. */
  async function beginRead(backend: LogBackend, signal = new AbortController().signal) {
    await backend.append(ENTRY);
    const pages = backend.read(1, signal)[Symbol.asyncIterator]();
    expect((await pages.next()).value).toMatchObject([{ position: 1 }]);
    return pages;
  }

  test("it continues the stream and the bucket that the example of 0.5.0 has written", async () => {
    await createStream(nats, "released");
    for (const message of JSON.parse(readStoredLog("jetstream.json.gz"))) {
      const fields = headers();
      for (const name in message.headers) fields.set(name, message.headers[name]);
      const data = Buffer.from(message.data, "base64");
      await jetstream(nats).publish(message.subject, data, { headers: fields });
    }
    await expectStoredLog(await open({ stream: "released", deletesEntries: true }));
  });

  test("await using closes the backend", async () => {
    const backend = await create();
    {
      await using open = backend;
      await open.append(ENTRY);
    }
    await expect(backend.append(ENTRY)).rejects.toThrow();
  });

  test("a trim keeps only the chunks of the newest snapshot, even if an older one came last", async () => {
    const backend = await create({});
    const bytes = randomBytes(256 * 1024 + 1);
    await backend.saveSnapshot(1_000, bytes);
    await backend.saveSnapshot(999, ENTRY);
    expect(bytes.equals((await backend.loadSnapshot()) ?? expect.fail())).toBe(true);
    await backend.trim(1_000);
    expect((await readState(`OBJ_${stream}`)).messages, "three chunks and a description").toBe(4);
  });

  test("a start on another, empty stream names it, and writes nothing", async () => {
    const opening = openHostLog({ backend: await create(), machine: new OracleMachine(), node: 1 });
    await expect(opening).rejects.toThrow(`of the stream ${stream} has no data`);
    expect((await readState(stream)).messages).toBe(0);
  });

  describe("conformance", () => {
    for (const { name, run } of listBackendTests(() => create())) test(name, run);
  });

  test.for([
    { options: {}, before: 3, left: 3 },
    { options: { deletesEntries: true }, before: 0, left: 3 },
    { options: { deletesEntries: true }, before: 1, left: 3 },
    { options: { deletesEntries: true }, before: 3, left: 1 },
  ])("trim($before) with $options leaves $left of 3 entries", async ({ options, before, left }) => {
    const backend = await create(options);
    for (const byte of [1, 2, 3]) await backend.append(Uint8Array.of(byte));
    await backend.trim(before);
    expect((await readState(stream)).messages).toBe(left);
  });

  test("a damaged snapshot is an error, and a trim deletes chunks without a description", async () => {
    const backend = await create();
    await backend.saveSnapshot(1, ENTRY);
    await manager.streams.purge(`OBJ_${stream}`, { filter: `$O.${stream}.C.>` });
    await expect(backend.loadSnapshot()).rejects.toThrow("TSO_STORAGE");
    for (const position of [2, 3]) await backend.saveSnapshot(position, ENTRY);
    await manager.streams.purge(`OBJ_${stream}`, { filter: `$O.${stream}.M.>` });
    await backend.trim(3);
    expect((await readState(`OBJ_${stream}`)).messages).toBe(1);
  });

  test("a snapshot whose last acknowledgement is lost is saved again, and replaces its first copy", async () => {
    const chunk = (bytes: Buffer) => (/"OBJ_\S+", ?"seq":2/.test(`${bytes}`) ? undefined : bytes);
    const { backend } = await createBehindProxy(() => ({ responses: { chunk } }));
    await backend.saveSnapshot(1, ENTRY);
    expect(await readState(`OBJ_${stream}`)).toMatchObject({ messages: 2, last_seq: 4 });
    expect(await backend.loadSnapshot()).toEqual(Buffer.from(ENTRY));
  });

  test.for(["stream_info_response", ...nightlyOnly("stream_names_response")])(
    "the log opens although its first %s is lost",
    async (type) => {
      let replies = 0;
      const chunk = (bytes: Buffer) =>
        bytes.includes(type) && ++replies === 1 ? undefined : bytes;
      const { backend } = await createBehindProxy(() => ({ responses: { chunk } }));
      expect(replies).toBeGreaterThan(1);
      expect(await backend.append(ENTRY)).toBe(1);
    },
  );

  test("a snapshot loads although a reply is lost", async () => {
    let isLossDue = false;
    const chunk = (bytes: Buffer) => {
      if (!isLossDue || !bytes.includes("stream_msg_get_response")) return bytes;
      isLossDue = false;
      return undefined;
    };
    const { backend } = await createBehindProxy(() => ({ responses: { chunk } }));
    await backend.saveSnapshot(1, ENTRY);
    isLossDue = true;
    expect(await backend.loadSnapshot()).toEqual(Buffer.from(ENTRY));
    expect(isLossDue).toBe(false);
  });

  test("a read follows the log until it is aborted, and then deletes its consumer", async () => {
    const backend = await create();
    const reading = new AbortController();
    const pages = await beginRead(backend, reading.signal);
    await Promise.all(Array.from({ length: 120 }, () => backend.append(ENTRY)));
    for (let position = 2; position <= 121; position++) {
      expect((await pages.next()).value).toMatchObject([{ position }]);
    }
    const last = pages.next();
    reading.abort();
    expect((await last).done).toBe(true);
    const countConsumers = async () => (await readState(stream)).consumer_count;
    await expect.poll(countConsumers, { timeout: 20_000 }).toBe(0);
  });

  test("a read does not wait for a consumer that never answers", async () => {
    let created = 0;
    const chunk = (bytes: Buffer) =>
      bytes.includes("consumer_create_response") && ++created === 1 ? undefined : bytes;
    const { backend } = await createBehindProxy(() => ({ responses: { chunk } }));
    await beginRead(backend);
    expect(created).toBeGreaterThan(1);
  });

  test("a read ends with its connection", async () => {
    const { proxy, backend } = await createBehindProxy();
    const pages = await beginRead(backend);
    proxy.cut();
    await expect.poll(() => backend.append(ENTRY)).toBeGreaterThan(1);
    await expect(pages.next()).rejects.toThrow();
  });

  test("a read does not continue on a stream that has been replaced", async () => {
    const backend = await create();
    const pages = await beginRead(backend);
    await manager.streams.delete(stream);
    await createStream(nats, stream);
    await expect.poll(() => backend.append(ENTRY)).toBeGreaterThan(1);
    await expect(pages.next()).rejects.toThrow();
  });

  test("the backend leaves a silent server, even if the socket's buffer is full", async () => {
    const { proxy, backend } = await createBehindProxy();
    proxy.hold(true);
    const large = new Uint8Array(512 * 1024);
    await Promise.allSettled(Array.from({ length: 64 }, () => backend.append(large)));
    await expect.poll(() => backend.append(ENTRY)).toBeGreaterThan(0);
  });

  test("a missing stream or bucket, and another stream's subject, are refused", async () => {
    await create();
    await expect(open({ stream: "absent" })).rejects.toThrow(/TSO_INVALID_OPTION.*stream absent/);
    await expect(open({ snapshots: "gone" })).rejects.toThrow(/TSO_INVALID_OPTION.*bucket gone/);
    await expect(open({ subject: "ready.x" })).rejects.toThrow(/TSO_INVALID_OPTION.*ready\.x/);
  });

  test("each setting that can lose an entry is refused", async () => {
    const unsafe = {
      storage: "memory",
      num_replicas: 1,
      retention: "interest",
      max_age: 3_600e9,
      ...(!nats.info?.version.startsWith("2.10.") && { allow_msg_ttl: true }),
      max_msgs_per_subject: 9,
      discard: "old",
      allow_rollup_hdrs: true,
      deny_delete: false,
      max_msg_size: 1_024,
    } as const;
    await manager.streams.add({ name: "unsafe", subjects: ["unsafe.>"], max_msgs: 99, ...unsafe });
    await new Objm(nats).create("unsafe");
    const message = await open({ stream: "unsafe" }).catch(String);
    for (const setting of Object.keys(unsafe)) expect(message).toContain(`${setting} of unsafe is`);
    expect(message).toContain("num_replicas of OBJ_unsafe is 1, but must be at least 3");
  });

  test("a start is refused unless the ports show every running replica", async () => {
    await create();
    const [first = "", second = ""] = brokers.monitoring;
    const failures = await Promise.all(
      [undefined, [first, `${first}/`, `${first}/varz`], [first, second]].map((monitoring) =>
        open({ monitoring }).catch(String),
      ),
    );
    expect(failures).toEqual([
      expect.stringContaining("sync_interval of broker-0, broker-1, broker-2 is unknown"),
      expect.stringContaining("sync_interval of broker-1, broker-2 is unknown"),
      expect.stringContaining("sync_interval of broker-2 is unknown"),
    ]);
    await open({ monitoring: undefined, acceptSettings: ["sync_interval"] });
  });

  test("one default server with TLS and a password works once its settings are accepted", async () => {
    const { connection, monitoring } = await startSecureServer();
    const single = await until("it listens", () => connect(connection).catch(() => undefined));
    onTestFinished(() => single.close());
    const { streams } = await jetstreamManager(single);
    await streams.add({ name: "ORDERS", subjects: ["orders.*"], deny_delete: true });
    await new Objm(single).create("ORDERS");
    const options = { connection, monitoring, stream: "ORDERS", subject: "orders.numbers" };
    await expect(open(options)).rejects.toThrow(/num_replicas.*sync_interval of \w+ is a duration/);
    const backend = await open({ ...options, acceptSettings: ["num_replicas", "sync_interval"] });
    await expectSharedLog([backend, backend]);
  });
});

/** Returns the settings with which a client can connect. Both ports have one private CA. */
async function startSecureServer() {
  const processes = new Processes();
  onTestFinished(() => processes.end());
  const directory = processes.directory();
  const { cert, key } = issue("nats", { host: "localhost", hasLoopback: true });
  writeFileSync(join(directory, "cert.pem"), cert);
  writeFileSync(join(directory, "key.pem"), key);
  const [port, httpPort] = await reservePorts(2);
  const flags = `-js -sd . -a 127.0.0.1 -p ${port} -ms ${httpPort} --user billing --pass secret --tls --tlscert cert.pem --tlskey key.pem`;
  const child = spawn("nats-server", flags.split(" "), {
    cwd: directory,
    env: TOOLS_ENV,
    stdio: "ignore",
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const login = { user: "billing", pass: "secret", tls: { ca: `${cert}` } };
  return {
    connection: { servers: `127.0.0.1:${port}`, ...login },
    monitoring: [`https://127.0.0.1:${httpPort}`],
  };
}
