import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { freePorts } from "../../examples/free-ports.ts";
import { reservePorts } from "../../test/support/processes/ports.ts";
import { Running } from "../../test/support/processes/server-process.ts";
import { until } from "../../test/support/until.ts";
import { type BenchCluster, clusterCpuUs, startCluster } from "./clusters.ts";
import type { Served } from "./served.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
/** The URLs of the databases that have a state. Several rows of a suite can share one. */
const initialised = new Set<string>();

export interface OracleNodesOptions {
  /** A directory that does not exist yet. */
  readonly directory: string;
  /** The directory to which each node writes a CPU profile when it exits. */
  readonly profile?: string | undefined;
  /** The built checkout whose command is run. @defaultValue this checkout */
  readonly checkout?: string | undefined;
  /** Additional command-line options. */
  readonly flags?: readonly string[] | undefined;
  /**
   * Receives each line that node `index` logs, with a heartbeat every second.
   * @defaultValue errors go to stderr
   */
  readonly onLog?: ((line: string, index: number) => void) | undefined;
}

/** Three processes of `tsoracle serve paxos`. */
export async function startOracleCluster(options: OracleNodesOptions): Promise<BenchCluster> {
  const ids = [1, 2, 3];
  const ports = await reservePorts(6);
  const peers = ids.map((id) => `${id}=127.0.0.1:${ports[id - 1]}`);
  const clients = ids.map((id) => `${id}=127.0.0.1:${ports[id + 2]}`);
  initialise(options, "--cluster", "--data-dir", join(options.directory, "1"));
  return startNodes("tsoracle serve paxos", options, ports.slice(3), (index) => [
    ...["paxos", "--node-id", String(index + 1)],
    ...["--peers", peers.join(","), "--tso-peers", clients.join(",")],
    ...["--peer-listen", `127.0.0.1:${ports[index]}`],
    ...["--data-dir", join(options.directory, String(index + 1))],
  ]);
}

/** The same cluster with `--reuse-confirmation 100ms`. Resolves once the option is in effect. */
export async function startReusingCluster(options: OracleNodesOptions): Promise<BenchCluster> {
  const flags = [...(options.flags ?? []), "--reuse-confirmation", "100ms"];
  const cluster = await startOracleCluster({ ...options, flags });
  await until("the leader reuses confirmations", async () =>
    cluster.nodes.find((node) => node.process.stderr.includes('"event":"reuse-stored"')),
  );
  return cluster;
}

/** A process of `tsoracle serve file`. */
export async function startSingleOracle(options: OracleNodesOptions): Promise<BenchCluster> {
  const directory = join(options.directory, "state");
  initialise(options, "--state-dir", directory);
  return startNodes("tsoracle serve file", options, await freePorts(1), () => [
    "file",
    "--state-dir",
    directory,
  ]);
}

/** Two processes of `tsoracle serve postgres` on the database at `url`. */
export async function startOraclesOnPostgres(
  options: OracleNodesOptions,
  url: string,
): Promise<BenchCluster> {
  if (!initialised.has(url)) initialise(options, "--postgres-url", url);
  initialised.add(url);
  return startNodes("tsoracle serve postgres", options, await freePorts(2), () => [
    "postgres",
    "--postgres-url",
    url,
  ]);
}

/** Wraps the cluster as a server for `remoteSide`. Its clients are given all node addresses. */
export function servedBy(cluster: BenchCluster): Served {
  return {
    address: cluster.nodes.map(({ endpoint }) => endpoint).join(","),
    counters: async () => ({ cpuUs: clusterCpuUs(cluster), flushes: Number.NaN }),
    close: () => cluster.close(),
  };
}

function initialise({ checkout = ROOT }: OracleNodesOptions, ...args: readonly string[]): void {
  execFileSync(process.execPath, [join(checkout, "bin/tsoracle.js"), "init", ...args]);
}

async function startNodes(
  what: string,
  { directory, profile, checkout = ROOT, flags = [], onLog }: OracleNodesOptions,
  ports: readonly number[],
  args: (index: number) => readonly string[],
): Promise<BenchCluster> {
  const profiling = profile === undefined ? [] : ["--cpu-prof", `--cpu-prof-dir=${profile}`];
  // At the info level, a node logs when it becomes leader.
  const log =
    onLog === undefined
      ? ["--heartbeat-interval", "0s", "--no-metrics"]
      : ["--heartbeat-interval", "1s"];
  const command = [...profiling, join(checkout, "bin/tsoracle.js"), "serve"];
  return startCluster(what, {
    directory,
    endpoints: ports.map((port) => `127.0.0.1:${port}`),
    spawn: (index, endpoint) => {
      const all = [...command, ...args(index), "--listen", endpoint, ...log, ...flags];
      return new Running(all, { program: process.execPath }).onLine("stderr", (line) => {
        if (onLog !== undefined) onLog(line, index);
        else if (!/"level":"(?:info|warn)"/.test(line)) process.stderr.write(`${line}\n`);
      });
    },
    leader: /"event":"serving"/,
    isGraceful: profile !== undefined,
  });
}
