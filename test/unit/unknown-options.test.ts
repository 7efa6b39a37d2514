/** Every public function refuses an option that it does not know, and anything that is no options. */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import * as app from "../../src/app/index.ts";
import { AppNode } from "../../src/app/node/node.ts";
import * as jetstream from "../../src/backends/logs/jetstream/index.ts";
import * as kafka from "../../src/backends/logs/kafka/index.ts";
import * as postgresLog from "../../src/backends/logs/postgres/index.ts";
import * as etcd from "../../src/backends/stores/etcd/index.ts";
import * as postgres from "../../src/backends/stores/postgres/index.ts";
import * as client from "../../src/client/index.ts";
import * as t from "../../src/index.ts";
import { encodeValue } from "../../src/machine/encoding/values.ts";
import { runCommand } from "../../src/machine/transaction.ts";
import { OracleTables } from "../../src/oracle/rules/state.ts";
import { timestamp } from "../../src/oracle/rules/timestamp.ts";
import * as rocksdb from "../../src/paxos/storage/rocksdb.ts";
import * as server from "../../src/server/index.ts";
import * as monitoring from "../../src/server/monitoring/index.ts";
import * as testing from "../../src/testing/index.ts";
import { ledger, Pods } from "./app/embedded/pods.ts";

const ENTRY_POINTS = [
  t,
  app,
  client,
  server,
  monitoring,
  testing,
  rocksdb,
  etcd,
  postgres,
  jetstream,
  kafka,
  postgresLog,
];

const shop = app.defineMachine({
  state: { rows: app.table<string, { at: number }>().indexed({ byAt: ["at"] }) },
  feed: { retentionBytes: 10_000 },
  commands: {
    put: ({ rows }, key: string) => void rows.set(key, { at: 1 }),
    take: (_, options: never, tx) => tx.nextNumber("n", options),
    refuse: (_, options: never, tx) => tx.refuse("no", options),
    refuseAll: (_, problems: string[], tx) => problems.forEach(tx.refuse as never),
    list: ({ rows }, range: never) => rows.keys(range),
  },
  queries: {
    count: ({ rows }) => rows.size,
    refuseQuery: (_, options: never, { refuse }) => refuse("no", options),
  },
});
const machines = { shop };

let cluster: testing.TestCluster<typeof machines>;
const node = () => cluster.node(1);
const oracle = () => node().oracle;
const remote = () => cluster.connect();
const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next();
const nothing = () => undefined;
const rowStore = { pending: nothing, read: nothing, store: nothing, highest: nothing } as never;
const startServer = (options: object) =>
  server.OracleServer.start({ driver: t.memoryDriver(), ...options });

/** Calls by their name. Each passes its argument where the options belong. */
type Calls = Record<string, (options: never) => unknown>;

const THROWING: Calls = {
  "OracleClient.connect": (options) => client.OracleClient.connect("a:1", options),
  "OracleClient.connect tls": (tls) => client.OracleClient.connect("a:1", { tls }),
  "OracleClient.numbering": (options) => oracle().numbering(options),
  "OracleServer.states": (options) => node().server.states(options),
  "PaxosNode.leadership": (options) => node().log.leadership(options),
  "AppNode.consume": (options) => node().consume("shop", "c", nothing, options),
  "TestCluster.connect": (options) => cluster.connect(options),
  "TestCluster.client": (options) => cluster.client(options),
  "TestCluster.suspendableClient": (options) => cluster.suspendableClient(options),
  "Channel.leadership": (options) => t.channel(node().log, "shop").leadership(options),
  TraceRecorder: (options) => new testing.TraceRecorder(options),
  MemoryNetwork: (options) => new t.MemoryNetwork(options),
  armFailures: (options) => testing.armFailures([], options),
  "armFailures failure": (failure) => testing.armFailures([failure]),
  channel: (options) => t.channel(node().log, "shop", options),
  connect: (options) => client.connect(options),
  defineApplication: (options) => app.defineApplication(options),
  "defineApplication core": (core) => app.defineApplication({ machines, core }),
  defineMachine: (options) => app.defineMachine(options),
  "defineMachine feed": (feed) => app.defineMachine({ state: {}, commands: {}, feed }),
  etcdStore: (options) => etcd.etcdStore(options),
  "etcdStore tls": (tls) => etcd.etcdStore({ endpoints: ["a:1"], advertise: "a:2", tls }),
  "etcdStore tls()": (tls) =>
    etcd.etcdStore({ endpoints: ["a:1"], advertise: "a:2", tls: () => tls }),
  grpcTransport: (options) => t.grpcTransport(options),
  "grpcTransport tls": (tls) => t.grpcTransport({ listen: "127.0.0.1:0", tls }),
  logDriver: (options) => t.logDriver(options),
  memoryDriver: (options) => t.memoryDriver(options),
  postgresStore: (options) => postgres.postgresStore(options),
  postgresTable: (options) => client.postgresTable(options),
  registerMetrics: (options) => monitoring.registerMetrics(options),
  storeDriver: (options) => t.storeDriver({} as never, options),
  takeBlocks: (block) => t.takeBlocks(block),
  traceDiagram: (options) => testing.traceDiagram([], options),
};

const REJECTING: Calls = {
  "OracleClient.getTs": (options) => oracle().getTs(options),
  "OracleClient.getTsBatch": (options) => oracle().getTsBatch(1, options),
  "OracleClient.getTsRange": (options) => oracle().getTsRange(1, options),
  "OracleClient.getSeq": (options) => oracle().getSeq("k", 1, options),
  "OracleClient.getSeqBatch": (options) => oracle().getSeqBatch([{ key: "k", count: 1 }], options),
  "OracleClient.initSeq": (options) => oracle().initSeq("k", 1n, options),
  "OracleClient.peekSeq": (options) => oracle().peekSeq("k", options),
  "OracleClient.listSeqs": (options) => first(oracle().listSeqs(options)),
  "OracleClient.listClaims": (options) => first(oracle().listClaims("k", options)),
  "OracleClient.listLeases": (options) => first(oracle().listLeases(options)),
  "OracleClient.acquireLease": (options) => oracle().acquireLease("h", options),
  "OracleClient.renewLease": (options) => oracle().renewLease(1n, options),
  "OracleClient.releaseLease": (options) => oracle().releaseLease(1n, options),
  "OracleClient.withLease": (options) => oracle().withLease("h", options, nothing),
  "OracleClient.getSafeFrontier": (options) => oracle().getSafeFrontier(options),
  "OracleClient.getCurrentMaxSafe": (options) => oracle().getCurrentMaxSafe(options),
  "Numbering.sweep": (options) => oracle().numbering({ table: rowStore }).sweep(options),
  "OracleServer.start": (options) => server.OracleServer.start(options),
  "OracleServer.start claims": (claims) => startServer({ claims }),
  "OracleServer.start limits": (limits) => startServer({ limits }),
  "OracleServer.start tls": (tls) => startServer({ listen: "127.0.0.1:0", tls }),
  "OracleServer.close": (options) => node().server.close(options),
  "PaxosNode.start": (options) => t.PaxosNode.start(options),
  "PaxosNode.propose": (options) => node().log.propose(new Uint8Array(1), options),
  "PaxosNode.barrier": (options) => node().log.barrier(options),
  "PaxosNode.transferLeadership": (options) => node().log.transferLeadership(options),
  "Channel.propose": (options) => t.channel(node().log, "shop").propose(new Uint8Array(1), options),
  "Channel.barrier": (options) => t.channel(node().log, "shop").barrier(options),
  "AppNode.read": (options) => node().read(nothing, options),
  "AppNode.archived": (options) => node().archived(options),
  "AppNode.waitFor": (options) => node().waitFor(nothing, options),
  "AppNode.changes": (options) => first(node().changes("shop", options)),
  "AppNode.scan": (options) => node().scan("shop", options),
  "AppNode.backup": (options) => node().backup("/missing/backup", options),
  "AppNode.revert": (options) => node().revert("shop", "", options),
  "AppNode.correct": (options) => node().correct("shop", [], options),
  "a command": (options) => node().machines.shop.put("a", options),
  "a query": (options) => node().queries.shop.count(undefined, options),
  "a remote command": (options) => remote().machines.shop.put("a", options),
  "a remote query": (options) => remote().queries.shop.count(undefined, options),
  "a table's range": (range) => node().read(({ shop }) => shop.rows.keys(range)),
  "a table's page": (range) => node().read(({ shop }) => shop.rows.page(range)),
  "an index's range": (range) => node().read(({ shop }) => shop.rows.index("byAt").keys(range)),
  "TestCluster.start": (options) => testing.TestCluster.start(options),
  "TestCluster.start core": (core) => testing.TestCluster.start({ machines, core }),
  "TestCluster.deploy": (options) => cluster.deploy(1, machines, options),
  "TestCluster.join": (options) => cluster.join(machines, options),
  "FailoverCluster.start": (options) => testing.FailoverCluster.start(options),
  "FailoverCluster.start server": (server) => testing.FailoverCluster.start({ server }),
  checkFailovers: (options) => testing.checkFailovers(shop, options),
  checkMachine: (options) => testing.checkMachine(shop, options),
  createJetStreamLog: (options) => jetstream.createJetStreamLog(options),
  createKafkaLog: (options) => kafka.createKafkaLog(options),
  createPostgresLog: (options) => postgresLog.createPostgresLog(options),
  fileDriver: (options) => t.fileDriver(options),
  initFileDirectory: (options) => t.initFileDirectory(options),
  openHostLog: (options) => t.openHostLog(options),
  openMemory: (options) => t.openMemory(options),
  openRocksdb: (options) => rocksdb.openRocksdb(options),
  openWal: (options) => t.openWal(options),
  recoverHostLog: (options) => t.recoverHostLog(options),
  restoreBackup: (options) => app.restoreBackup(options),
  serveMonitoring: (options) => monitoring.serveMonitoring(options),
  simulateMachine: (options) => testing.simulateMachine(options),
  startNode: (options) => app.startNode(options),
};

const EXEMPT = [
  // private constructors and internal methods
  ...["AppNode", "FailoverCluster", "OracleClient", "OracleServer", "PaxosNode", "TestCluster"],
  ...["AppNode.inWorld", "OracleClient.inWorld", "OracleServer.inWorld", "MemoryNetwork.open"],
  "OracleClient.overLink",
  // errors
  ...["InvariantViolation", "OracleError", "SimulationFailure", "Violation"],
  // inherited, and tested on `TestCluster`
  ...["FailoverCluster.client", "FailoverCluster.suspendableClient"],
  "table", // refuses any argument
];

const INVALID = { code: expect.stringMatching(/^TSO_INVALID_(OPTION|ARGUMENT)$/) };
const NAMING_TYPO = { ...INVALID, message: expect.stringContaining('has no option "typo"') };
const NO_OPTIONS = ["order-1", 5_000, null, Promise.resolve({}), new AbortController().signal];

test("every export with a parameter for options is tested here", () => {
  const exported = [...ENTRY_POINTS, { AppNode }].flatMap((each) => Object.entries<unknown>(each));
  const names = exported.flatMap(([name, value]) => listOptionTakers(name, value));
  expect(names).toEqual(
    expect.arrayContaining(["startNode", "OracleClient.getSeq", "TraceRecorder"]),
  );
  const covered = [...Object.keys(THROWING), ...Object.keys(REJECTING), ...EXEMPT];
  expect(names.filter((name) => !covered.includes(name))).toEqual([]);
});

/** Lists a function, or a class's constructor and methods, if a parameter looks like options. */
function listOptionTakers(name: string, value: unknown): readonly string[] {
  if (typeof value !== "function") return [];
  const members = new Map<string, unknown>([[name, value]]);
  for (let each = value; each.prototype !== undefined; each = Object.getPrototypeOf(each)) {
    for (const owner of [each, each.prototype]) {
      for (const key of Object.getOwnPropertyNames(owner).filter((key) => key !== "constructor")) {
        members.set(`${name}.${key}`, Object.getOwnPropertyDescriptor(owner, key)?.value);
      }
    }
  }
  const takesOptions = (member: unknown) =>
    typeof member === "function" &&
    /^(?:class .*?\bconstructor|(?!class )[^(]*)\([^)]*(?:options|given|\{)/is.test(String(member));
  return [...members].filter(([, member]) => takesOptions(member)).map(([each]) => each);
}

describe("with a running application", () => {
  beforeAll(async () => {
    cluster = await testing.TestCluster.start({
      machines,
      nodes: 1,
      expose: { shop: ["put", "count"] },
    });
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  test.each(Object.entries(THROWING))("%s throws", (_, call) => {
    expect(() => call({ typo: undefined } as never)).toThrow(expect.objectContaining(NAMING_TYPO));
    for (const each of NO_OPTIONS) {
      expect(() => call(each as never), String(each)).toThrow(expect.objectContaining(INVALID));
    }
  });

  test.each(Object.entries(REJECTING))("%s rejects", async (_, call) => {
    await expect(call({ typo: undefined } as never)).rejects.toMatchObject(NAMING_TYPO);
    for (const each of NO_OPTIONS) {
      await expect(call(each as never), String(each)).rejects.toMatchObject(INVALID);
    }
  });

  test.each(["take", "refuse", "list"] as const)("the command %s fails", async (name) => {
    const call = node().machines.shop[name] as (options: unknown) => Promise<unknown>;
    await expect(call({ typo: 1 })).rejects.toThrow('has no option "typo"');
    for (const each of ["not-found", 404]) {
      await expect(call(each)).rejects.toThrow("takes an object");
    }
  });

  test("a query's refusal checks its options, and forEach can still refuse", async () => {
    await expect(node().queries.shop.refuseQuery("not-found" as never)).rejects.toThrow(
      "takes an object",
    );
    await expect(node().machines.shop.refuseAll(["late"])).rejects.toMatchObject({
      code: "TSO_COMMAND_REFUSED",
    });
  });

  test.each(["claimId", "idempotencyKey"])("a command with %s has no effect", async (name) => {
    for (const { put } of [node().machines.shop, remote().machines.shop]) {
      await expect(put(name, { [name]: "order-1" })).rejects.toMatchObject({
        code: "TSO_INVALID_ARGUMENT",
        message: expect.stringContaining("pass claim"),
      });
    }
    expect(await node().read(({ shop }) => shop.rows.has(name))).toBe(false);
  });

  test("options may be undefined, an instance of a class, or without a prototype", async () => {
    class Limits {
      deadlineMs = 5_000;
      signal = undefined;
    }
    for (const options of [new Limits(), Object.assign(Object.create(null), new Limits())]) {
      expect(await oracle().getTs(options)).toBeGreaterThan(0n);
    }
  });

  test("claim: undefined neither compiles nor takes a number", async () => {
    const block = { key: "unclaimed", count: 1 };
    // @ts-expect-error
    expect(() => t.takeBlocks({ ...block, claim: undefined })).toThrow("TSO_INVALID_ARGUMENT");
    for (const call of [
      // @ts-expect-error
      oracle().getSeq(block.key, 1, { claim: undefined }),
      // @ts-expect-error
      oracle().getSeqBatch([block], { claim: undefined }),
    ]) {
      await expect(call).rejects.toMatchObject({ code: "TSO_INVALID_ARGUMENT" });
    }
    expect(await oracle().peekSeq(block.key)).toBeUndefined();
  });
});

test.each<[object, string]>([
  [{ accessRules: {} }, '"accessRules" (did you mean access?)'],
  [{ listen: "127.0.0.1:0" }, "Move it into the option oracle"],
  [{ oracle: { access: {} } }, "move it up one level"],
  [{ oracle: "127.0.0.1:0" }, "oracle takes an object"],
  [{ oracle: { windowAhead: 1 } }, "(did you mean windowAheadMs?)"],
  [{ oracle: { claims: { typo: 1 } } }, 'claims has no option "typo"'],
  [{ oracle: { limits: { typo: 1 } } }, 'limits has no option "typo"'],
  [{ oracle: { tls: { clientCA: "" } } }, "(did you mean clientCa?)"],
  [{ oracle: { tls: { certFile: "a", keyFile: "b", clientCa: "" } } }, 'no option "clientCa"'],
  [{ peerTls: { certFile: "a", keyFile: "b", typo: "" } }, 'peerTls has no option "typo"'],
  [{ join: { typo: 1 } }, 'join has no option "typo"'],
  [{ archive: { directory: "a", keepdays: 1 } }, "(did you mean keepDays?)"],
  [{ monitoring: { listen: "127.0.0.1:0", typo: 1 } }, 'monitoring has no option "typo"'],
  [{ core: { typo: undefined } }, 'core has no option "typo"'],
])("startNode refuses %j before it creates its directory", async (options, named) => {
  const root = mkdtempSync(join(tmpdir(), "tsoracle-options-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const directory = join(root, "data");
  await expect(app.startNode({ directory, machines, init: true, ...options })).rejects.toThrow(
    named,
  );
  expect(existsSync(directory)).toBe(false);
});

test("a host's log and its application refuse unknown options", async () => {
  using pods = new Pods();
  const typo = { typo: 1 } as never;
  const { log, start } = await pods.open({ ledger });
  await expect(log.propose(new Uint8Array(1), typo)).rejects.toMatchObject(NAMING_TYPO);
  await expect(log.barrier(typo)).rejects.toMatchObject(NAMING_TYPO);
  expect(() => log.leadership(typo)).toThrow(expect.objectContaining(NAMING_TYPO));
  await expect(start(log, { claims: typo })).rejects.toMatchObject(NAMING_TYPO);
});

test("a misspelt unique is refused", () => {
  const rows = app
    .table<string, { at: number }>()
    .indexed({ byAt: { fields: ["at"], uniqe: true } as never });
  expect(() => app.defineMachine({ state: { rows }, commands: {} })).toThrow(
    "(did you mean unique?)",
  );
});

test.each<[string, (rows: app.Table<string, object>, tx: app.Transaction) => unknown, string]>([
  [
    "a refusal with a string",
    (_, tx) => tx.refuse("no", "late" as never),
    "TSO_COMMAND_REFUSED: no",
  ],
  ["a refusal", (_, tx) => tx.refuse("no", { typo: 1 } as never), "tx.refuse takes a message and"],
  ["a number", (_, tx) => tx.nextNumber("n", { typo: 1 } as never), "tx.nextNumber takes a string"],
  ["a range", (rows) => rows.keys({ typo: 1 } as never), "table rows has no option typo. It is an"],
])("a log of inputs replays %s with unknown options as it was written", (_, act, stored) => {
  const definition = app.defineMachine({
    state: { rows: app.table<string, object>() },
    commands: { act: ({ rows }, _, tx) => void expect(() => act(rows, tx)).toThrow(stored) },
  }) as never;
  const context = { definition, tables: new Map(), oracle: new OracleTables(), nowMs: 0 };
  const call = { serial: 1, command: "act", input: encodeValue("the input", 0) };
  const { result } = runCommand({ ...context, recorder: { write: nothing } }, call, timestamp(1n));
  expect(result).toMatchObject({ type: "returned" });
});
