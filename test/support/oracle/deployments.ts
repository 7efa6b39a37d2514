/** The oracle on each driver, in the test's process, with its ways to fail over and be restored. */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import {
  type AppNode,
  type NodeOptions,
  restoreBackup,
  startNode,
} from "../../../src/app/index.ts";
import { etcdStore } from "../../../src/backends/stores/etcd/index.ts";
import { postgresStore } from "../../../src/backends/stores/postgres/index.ts";
import { OracleClient } from "../../../src/client/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import type { ConsensusDriver, FencedStore } from "../../../src/oracle/driver.ts";
import { fileDriver } from "../../../src/oracle/drivers/file.ts";
import { logDriver } from "../../../src/oracle/drivers/log.ts";
import { memoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { storeDriver } from "../../../src/oracle/drivers/store.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { PaxosNode } from "../../../src/paxos/node/node.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { MemoryNetwork } from "../../../src/paxos/transport/memory.ts";
import { OracleServer } from "../../../src/server/index.ts";
import { EtcdCluster } from "../etcd/etcd-cluster.ts";
import { runInProcess } from "../in-process.ts";
import { machines } from "../ledger-machines.ts";
import { PostgresServer } from "../postgres/postgres-server.ts";
import { reservePorts } from "../processes/ports.ts";
import { until } from "../until.ts";

/** A timeout that only a hang should reach, in ms. */
export const PATIENCE_MS = 60_000;

type Clients = readonly [OracleClient, OracleClient];
type NextValues = Readonly<Record<string, bigint>>;

export interface Deployment {
  /** Two independent clients. They keep working after `failOver`. */
  readonly clients: Clients;
  /** Moves the leadership to another server, or restarts the only one. */
  failOver(): Promise<void>;
  backUp(file: string): Promise<void>;
  /** Stops all servers, and starts a new deployment from the backup. */
  restore(file: string, sequences: NextValues): Promise<Deployment>;
}

interface Closable {
  close(): unknown;
}

/** Closes what was added to it, in reverse order. */
export class Resources {
  readonly #opened: Closable[] = [];

  async add<T extends Closable>(opening: T | Promise<T>): Promise<T> {
    const opened = await opening;
    this.#opened.push(opened);
    return opened;
  }

  async close(): Promise<void> {
    for (const opened of this.#opened.splice(0).reverse()) await opened.close();
  }
}

/** Starts a deployment in an empty directory. `resources` ends it. */
type Deploy = (resources: Resources, directory: string) => Promise<Deployment>;

export const onMemory: Deploy = async (resources, directory) => {
  const servers = await resources.add(new Resources());
  const [address = ""] = await reserveAddresses(1);
  const driver = memoryDriver();
  await serve(servers, driver, address);
  return {
    ...(await connect(resources, [address])),
    failOver: async () => void driver.lead(),
    restore: (...args) => servers.close().then(() => restoreToFile(resources, directory, ...args)),
  };
};

export const onFile: Deploy = async (resources, directory) => {
  const servers = await resources.add(new Resources());
  const [address = ""] = await reserveAddresses(1);
  const data = join(directory, "data");
  // A restore has already created the state.
  if (!existsSync(data)) await run(["init", "--data-dir", data]);
  const start = async (): Promise<void> =>
    void (await serve(servers, await fileDriver({ directory: data }), address));
  await start();
  return {
    ...(await connect(resources, [address])),
    failOver: () => servers.close().then(start),
    restore: (...args) => servers.close().then(() => restoreToFile(resources, directory, ...args)),
  };
};

/** A cluster's backup is restored to a single server, as in the manual. */
export const onPaxos: Deploy = async (resources, directory) => {
  const servers = await resources.add(new Resources());
  const addresses = await reserveAddresses(3);
  const network = new MemoryNetwork();
  const logs = await Promise.all(
    addresses.map(async (address, at) => {
      const node = at + 1;
      const machine = new OracleMachine();
      const log = await servers.add(
        PaxosNode.start({
          storage: await openWal({ directory: join(directory, `${node}`), node }),
          transport: network.transport(`node:${node}`),
          machine,
          peers: "1=node:1,2=node:2,3=node:3",
          init: true,
        }),
      );
      await serve(servers, logDriver({ log, machine }), address);
      return log;
    }),
  );
  return {
    ...(await connect(resources, addresses)),
    failOver: () => transferLeadership(logs),
    restore: (...args) => servers.close().then(() => restoreToFile(resources, directory, ...args)),
  };
};

/** The clients are `node.oracle` of the two followers, of which `failOver` promotes one. */
export const onApplication: Deploy = async (resources, directory) => {
  const start = (options: Omit<NodeOptions, "machines">): Promise<AppNode> =>
    resources.add(
      startNode({ ...options, machines, deadlineMs: PATIENCE_MS, logger: silentLogger }),
    );
  const deploymentOf = async (nodes: readonly AppNode[]): Promise<Deployment> => {
    await nodes[0]?.oracle.getTs();
    const followers = nodes.filter((node) => node.status().role !== "leader");
    const [one = nodes[0], other = one] = followers;
    if (one === undefined || other === undefined) throw new Error("there is no node");
    return {
      clients: [one.oracle, other.oracle],
      failOver: () => transferLeadership(nodes.map(({ log }) => log)),
      backUp: async (file) => void (await one.backup(file)),
      restore: async (file, sequences) => {
        await Promise.all(nodes.map((node) => node.close()));
        const restored = { directory: join(directory, "restored") };
        await restoreBackup({ file, sequences, ...restored });
        return deploymentOf([await start(restored)]);
      },
    };
  };
  const peers = (await reserveAddresses(3)).map((address, at) => `${at + 1}=${address}`).join();
  const ids = [1, 2, 3];
  return deploymentOf(
    await Promise.all(
      ids.map((id) => start({ directory: join(directory, `${id}`), id, peers, init: true })),
    ),
  );
};

export const onEtcd: Deploy = async (resources) => {
  const { endpoints } = await resources.add(EtcdCluster.start({ members: 1 }));
  return onNewStore(resources, {
    open: (name, advertise) => etcdStore({ endpoints, advertise, prefix: `/${name}/` }),
    flags: (name) => ["--etcd-endpoints", endpoints.join(), "--etcd-prefix", `/${name}/`],
  });
};

export const onPostgres: Deploy = async (resources) => {
  const { url } = await resources.add(PostgresServer.start());
  return onNewStore(resources, {
    open: (schema, advertise) => postgresStore({ url, advertise, schema }),
    flags: (schema) => ["--postgres-url", url, "--postgres-schema", schema],
  });
};

/** A database that can hold several oracles, each under a name. */
interface Database {
  open(name: string, advertise: string): FencedStore & { resign(): Promise<void> };
  flags(name: string): readonly string[];
}

async function onNewStore(resources: Resources, database: Database): Promise<Deployment> {
  await run(["init", ...database.flags("original")]);
  return onStore(resources, "original", database);
}

/** Two servers. In a failover, the leader resigns and restarts. */
async function onStore(
  resources: Resources,
  name: string,
  database: Database,
): Promise<Deployment> {
  const addresses = await reserveAddresses(2);
  const start = async (address: string) => {
    const own = await resources.add(new Resources());
    const store = database.open(name, address);
    return { address, own, store, server: await serve(own, storeDriver(store), address) };
  };
  const nodes = await Promise.all(addresses.map(start));
  const findLeader = () =>
    until("a server leads", () => nodes.find(({ server }) => server.state.type === "serving"));
  return {
    ...(await connect(resources, addresses)),
    failOver: async () => {
      const leader = await findLeader();
      await leader.store.resign();
      await leader.own.close();
      nodes[nodes.indexOf(leader)] = await start(leader.address);
    },
    restore: async (file, sequences) => {
      for (const { own } of nodes) await own.close();
      await importBackup(file, sequences, database.flags("restored"));
      return onStore(resources, "restored", database);
    },
  };
}

async function reserveAddresses(count: number): Promise<string[]> {
  return (await reservePorts(count)).map((port) => `127.0.0.1:${port}`);
}

async function serve(
  resources: Resources,
  driver: ConsensusDriver,
  listen: string,
): Promise<OracleServer> {
  await resources.add(driver);
  const server = await OracleServer.start({ driver, listen });
  await resources.add({ close: () => server.close({ graceMs: 0 }) });
  return server;
}

async function connect(
  resources: Resources,
  endpoints: readonly string[],
): Promise<Pick<Deployment, "clients" | "backUp">> {
  const open = () => resources.add(OracleClient.connect(endpoints, { deadlineMs: PATIENCE_MS }));
  return {
    clients: [await open(), await open()],
    backUp: (file) =>
      run(["backup", file, "--endpoints", endpoints.join(), "--timeout", `${PATIENCE_MS}ms`]),
  };
}

async function transferLeadership(logs: readonly PaxosNode[]): Promise<void> {
  await until("a leader has handed over", async () => {
    const leader = logs.find((log) => log.status().role === "leader");
    return (await leader?.transferLeadership())?.type === "transferred" || undefined;
  });
}

async function restoreToFile(
  resources: Resources,
  directory: string,
  file: string,
  sequences: NextValues,
): Promise<Deployment> {
  await importBackup(file, sequences, ["--data-dir", join(directory, "restored", "data")]);
  return onFile(resources, join(directory, "restored"));
}

function importBackup(file: string, next: NextValues, target: readonly string[]): Promise<void> {
  const list = `${file}.tsv`;
  const lines = Object.entries(next).map(([key, value]) => `${key}\t${value}\n`);
  writeFileSync(list, lines.join(""));
  return run(["import", file, "--sequences", list, "--values", "next", ...target]);
}

async function run(args: readonly string[]): Promise<void> {
  const { code, stderr } = await runInProcess(args);
  expect(code, stderr).toBe(0);
}
