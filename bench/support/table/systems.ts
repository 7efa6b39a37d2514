/** The systems that the table compares, and the clients that can call each. */
import { join } from "node:path";
import { OracleClient } from "tsoracle/client";
import { until } from "../../../test/support/until.ts";
import type { CallName } from "../app-node.ts";
import {
  HEAP_FLAG,
  httpSide,
  inProcessSide,
  type NodesOptions,
  servedByNodes,
  startNodes,
} from "../cluster-sides.ts";
import { type BenchCluster, startEtcd } from "../clusters.ts";
import { closeNodes, openLogSide, startLogNodes } from "../database/log-sides.ts";
import { type NumberingWorkload, numberingSide } from "../database/numbering-side.ts";
import {
  type OracleNodesOptions,
  servedBy,
  startOracleCluster,
  startOraclesOnPostgres,
  startReusingCluster,
  startSingleOracle,
} from "../oracle-nodes.ts";
import { postgresSide, startPostgres, startReplicated, type Workload } from "../postgres.ts";
import { rustClientSide } from "../rust/client-side.ts";
import { startRustCluster, startRustServer } from "../rust/nodes.ts";
import type { Served } from "../served.ts";
import { remoteSide, type Side } from "../sides.ts";
import { h2loadSide } from "./h2load.ts";

/** `sequences` calls `getSeq` on many keys, and `web` does so behind an HTTP server. */
type OracleClientName = `${"" | "rust-" | "h2load-"}${"ts" | "seq"}` | "sequences" | "web";
type AppClientName = `${"leader" | "follower"}-${CallName}` | "connect-invoice" | "http-put";
/** `lease` gives each caller a separate name, and `contended` gives all of them the same one. */
type ApiClientName = "lease" | "contended" | "claim" | `http-${"leader" | "follower"}`;

export interface Clients {
  readonly file: OracleClientName;
  readonly paxos: OracleClientName;
  /** The same nodes with `--reuse-confirmation`. */
  readonly reusing: OracleClientName;
  /** The same nodes with the HTTP API, and room for the claims of all rows. */
  readonly api: ApiClientName;
  /** `serve postgres`, on the same database as the counter row. */
  readonly store: OracleClientName;
  readonly app: AppClientName;
  /** The same application with an archive on every node. */
  readonly archived: AppClientName;
  /** The application without an archive, whose nodes run with `HEAP_FLAG`. */
  readonly "large-heap": AppClientName;
  /** One server in memory, on this project's gRPC server or attached to one of grpc-js. */
  readonly memory: "listen" | "attach";
  readonly "rust-file": OracleClientName;
  readonly "rust-raft": OracleClientName;
  readonly etcd: "put" | "get" | "counter" | "command" | ApiClientName;
  readonly postgres: "counter" | "counters" | "web";
  /** Tables in PostgreSQL, and three nodes that number their rows. */
  readonly numbering: NumberingWorkload;
  readonly replicated: "invoice" | "invoices";
  /** The example's ledger, on three nodes whose log is a PostgreSQL table. */
  readonly "hand-written": "leader";
  /** The same ledger with `embedMachines`, which can also be called on followers. */
  readonly embedded: "leader" | "all";
}

export type SystemName = keyof Clients;

export interface System {
  open(client: string): Promise<Side>;
  /** Stops the servers. Their sides must be closed first. */
  close(): Promise<void>;
}

/** The heartbeats report how many timestamps a node has granted. */
const FLAGS = ["--no-metrics", "--heartbeat-interval", "100ms"];
const API_FLAGS = ["--no-metrics", "--http-listen", "127.0.0.1:0", "--claims-max", "10000000"];

/** Runs until this process exits, and uses no processor time while it is idle. */
let database: Promise<string> | undefined;

/** The delay applies to applications, `etcd` and `replicated`, and the flags to applications. */
export async function startSystem(
  name: SystemName,
  directory: string,
  { delayMs, nodeFlags = [] }: Pick<NodesOptions, "delayMs" | "nodeFlags">,
): Promise<System> {
  switch (name) {
    case "file":
      return startOracle(startSingleOracle, directory);
    case "paxos":
      return startOracle(startOracleCluster, directory);
    case "reusing":
      return startOracle(startReusingCluster, directory);
    case "api":
      return startApi(directory);
    case "store": {
      const url = await openDatabase();
      return startOracle((options) => startOraclesOnPostgres(options, url), directory);
    }
    case "rust-file":
      return startOracle(startRustServer, directory);
    case "rust-raft":
      return startOracle(startRustCluster, directory);
    case "app":
    case "archived":
      return startApp(directory, { delayMs, nodeFlags, hasArchive: name === "archived" });
    case "large-heap":
      return startApp(directory, { delayMs, nodeFlags: [...nodeFlags, HEAP_FLAG] });
    case "memory":
      return {
        open: (client) => remoteSide("rpc", { script: "node.ts", args: [client] }, "get-ts"),
        close: async () => undefined,
      };
    case "etcd": {
      const members = await startEtcd(directory, delayMs);
      const endpoints = members.nodes.map(({ endpoint }) => endpoint);
      return {
        open: async (client) => {
          const member = await selectNode(members, endpoints, client);
          const side = await remoteSide("rpc", member, `etcd-${client}`);
          const isContended = client === "counter" || client === "contended";
          return { ...side, kind: isContended ? "contended" : undefined };
        },
        close: () => members.close(),
      };
    }
    case "postgres": {
      const url = await openDatabase();
      const open = openPgbench(url, directory);
      return {
        open: (client) => (client === "web" ? openWebServer("postgres", url) : open(client)),
        close: async () => undefined,
      };
    }
    case "numbering":
      return startNumbering(directory);
    case "replicated": {
      const { url, close } = await startReplicated(delayMs);
      return { open: openPgbench(url, directory), close };
    }
    case "hand-written":
    case "embedded": {
      const nodes = await startLogNodes(name, await openDatabase());
      return {
        open: (client) => openLogSide(nodes, client === "all" ? nodes : nodes.slice(0, 1)),
        close: () => closeNodes(nodes),
      };
    }
    default:
      throw new RangeError(`unknown system "${name satisfies never}"`);
  }
}

async function startApp(directory: string, options: NodesOptions): Promise<System> {
  const nodes = await startNodes("app-node.ts", { directory, profile: undefined }, options);
  return {
    open: (client) => {
      const [role, call = ""] = client.split("-");
      if (role === "http") return httpSide(nodes);
      if (role === "connect") {
        const address = nodes.map(({ first }) => first.address).join(",");
        const served = { ...servedByNodes(nodes), address, close: async () => undefined };
        return remoteSide("commands", served, call);
      }
      return inProcessSide("commands", nodes, role === "leader" ? role : "follower", { call });
    },
    close: async () => void (await Promise.all(nodes.map((node) => node.close()))),
  };
}

async function startApi(directory: string): Promise<System> {
  const httpAddresses: string[] = [];
  const onLog = (line: string, index: number): void => {
    if (line.includes('"event":"http"')) httpAddresses[index] = JSON.parse(line).address;
  };
  const nodes = await startOracleCluster({ directory, flags: API_FLAGS, onLog });
  await until(
    "all nodes serve HTTP",
    () => nodes.nodes.every((_, at) => httpAddresses[at]) || undefined,
  );
  // The first claim waits until the leader has heard from every member, and HTTP callers do not retry.
  const first = OracleClient.connect((await leaderOf(nodes)).address);
  await first.getSeq("claimed", 1, { claim: "first" });
  await first.close();
  return {
    open: async (client) => {
      const node = client.startsWith("http")
        ? await selectNode(nodes, httpAddresses, client)
        : await leaderOf(nodes);
      const side = await remoteSide("rpc", node, client);
      return { ...side, kind: client === "contended" ? "contended" : undefined };
    },
    close: () => nodes.close(),
  };
}

async function startNumbering(directory: string): Promise<System> {
  const url = await openDatabase();
  const nodes = await startOracleCluster({ directory, flags: FLAGS, onLog: () => undefined });
  return {
    open: async (client) => numberingSide(client as NumberingWorkload, url, await leaderOf(nodes)),
    close: () => nodes.close(),
  };
}

function openWebServer(source: "oracle" | "postgres", address: string): Promise<Side> {
  const server = { script: "database/web-server.ts", args: [source, address] };
  return remoteSide("numbers", server, "http-put");
}

function openPgbench(url: string, directory: string): System["open"] {
  return (client) => postgresSide(client as Workload, url, join(directory, client));
}

async function startOracle(
  start: (options: OracleNodesOptions) => Promise<BenchCluster>,
  directory: string,
): Promise<System> {
  const logs = [new Heartbeats(), new Heartbeats(), new Heartbeats()];
  const onLog = (line: string, index: number): void => logs[index]?.read(line);
  const nodes = await start({ directory, flags: FLAGS, onLog });
  return {
    open: async (client) => {
      const leader = await leaderOf(nodes);
      const method = client.endsWith("ts") ? "ts" : "seq";
      if (client === "ts") return remoteSide("timestamps", leader, "client");
      if (client === "seq") return remoteSide("numbers", leader, "shared");
      if (client === "sequences") return remoteSide("numbers", leader, client);
      if (client === "web") return openWebServer("oracle", leader.address);
      if (client.startsWith("rust-")) return rustClientSide(method, leader);
      const log = logs[await nodes.leader()];
      const timestampsIssued = async () => (await log?.timestampsIssued()) ?? Number.NaN;
      return h2loadSide(method, { ...leader, timestampsIssued }, join(directory, client));
    },
    close: () => nodes.close(),
  };
}

async function leaderOf(cluster: BenchCluster): Promise<Served> {
  const { endpoint: address = "" } = cluster.nodes[await cluster.leader()] ?? {};
  return { ...servedBy(cluster), address, close: async () => undefined };
}

/** Returns the leader at its entry in `addresses`, or a follower if the client is named after one. */
async function selectNode(
  cluster: BenchCluster,
  addresses: readonly string[],
  client: string,
): Promise<Served> {
  const index = (await cluster.leader()) + (client.endsWith("follower") ? 1 : 0);
  const address = addresses[index % addresses.length] ?? "";
  return { ...servedBy(cluster), address, close: async () => undefined };
}

function openDatabase(): Promise<string> {
  database ??= startPostgres().then((url) => required("PostgreSQL", url));
  return database;
}

function required<T>(what: string, started: T | undefined): T {
  if (started === undefined) throw new Error(`${what} is not installed`);
  return started;
}

/**
 * Reads the heartbeats that a node logs. This project logs the count since startup, and Rust
 * tsoracle logs the count since the previous heartbeat.
 */
class Heartbeats {
  #issued = 0;
  #waiting: (() => void)[] = [];

  read(line: string): void {
    const total = /"timestampsIssued":(\d+)/.exec(line)?.[1];
    const more = / ts_issued=(\d+)/.exec(line)?.[1];
    if (total === undefined && more === undefined) return;
    this.#issued = total === undefined ? this.#issued + Number(more) : Number(total);
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  async timestampsIssued(): Promise<number> {
    // Wait for two heartbeats, because the first may have been written before the latest calls.
    for (let heard = 0; heard < 2; heard++) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    return this.#issued;
  }
}
