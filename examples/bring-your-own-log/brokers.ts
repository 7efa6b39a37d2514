/** Three JetStream servers on loopback, with temporary directories. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import { connect, type NatsConnection } from "@nats-io/transport-node";

const START_MS = 60_000;

type Settings = { readonly cluster?: object; readonly [name: string]: unknown };

export class Brokers {
  readonly servers: readonly string[];
  /** The URLs of the monitoring ports. */
  readonly monitoring: readonly string[];
  readonly processes: ChildProcess[] = [];
  readonly #routes: readonly string[];
  readonly #env: NodeJS.ProcessEnv;
  readonly #settings: Settings;
  readonly #directory = mkdtempSync(join(tmpdir(), "tsoracle-jetstream-"));

  /**
   * @param ports three for clients, three for the cluster, and three for monitoring
   * @param settings further configuration of every server, such as `tls`
   */
  constructor(ports: readonly number[], env = process.env, settings: Settings = {}) {
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    this.servers = addresses.slice(0, 3);
    this.#routes = addresses.slice(3, 6);
    this.monitoring = addresses.slice(6).map((address) => `http://${address}`);
    this.#env = env;
    this.#settings = settings;
    process.once("exit", () => this.stop());
    for (const index of this.servers.keys()) this.start(index);
  }

  start(index: number): void {
    const directory = join(this.#directory, String(index));
    const routes = this.#routes.map((address) => `nats://${address}`);
    const config = {
      server_name: `broker-${index}`,
      listen: this.servers[index],
      http: this.monitoring[index]?.replace("http://", ""),
      jetstream: { store_dir: directory, sync_interval: "always" },
      ...this.#settings,
      cluster: { name: "example", listen: this.#routes[index], routes, ...this.#settings.cluster },
    };
    writeFileSync(`${directory}.conf`, JSON.stringify(config, undefined, 2));
    this.processes[index] = spawn("nats-server", ["--config", `${directory}.conf`], {
      env: this.#env,
      stdio: "ignore",
    });
  }

  /** Waits for `work`, but rejects if a server exits first, as it does if it cannot listen. */
  whileRunning<T>(work: Promise<T>): Promise<T> {
    const exits = this.processes.map(async (child, index): Promise<never> => {
      if (child.exitCode === null) await once(child, "exit");
      const addresses = `${this.servers[index]}, ${this.#routes[index]} or ${this.monitoring[index]}`;
      throw new Error(`nats-server has exited: check whether ${addresses} is already in use`);
    });
    return Promise.race([work, ...exits]);
  }

  stop(): void {
    for (const child of this.processes) child.kill("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 10 });
  }
}

/** Connects with frequent pings, so that the client soon leaves a server that hangs. */
export function dial(servers: readonly string[], options = {}): Promise<NatsConnection> {
  const patience = { pingInterval: 1_000, timeout: 2_000, reconnectTimeWait: 250 };
  return whenReady(() =>
    connect({ servers: [...servers], maxReconnectAttempts: -1, ...patience, ...options }),
  );
}

/** Creates a stream, and the bucket for its snapshots. */
export async function createStream(connection: NatsConnection, name: string): Promise<void> {
  await whenReady(async () => {
    const { streams } = await jetstreamManager(connection, { timeout: 2_000 });
    await streams.add({ name, subjects: [`${name}.>`], num_replicas: 3, deny_delete: true });
  });
  await createBucket(connection, name);
}

export async function createBucket(connection: NatsConnection, name: string): Promise<void> {
  await whenReady(() => new Objm(connection).create(name, { replicas: 3 }));
}

/** Repeats a request while the servers start, and elect their own leader. */
async function whenReady<T>(request: () => Promise<T>): Promise<T> {
  const endsAt = performance.now() + START_MS;
  for (;;) {
    try {
      return await request();
    } catch (error) {
      if (performance.now() > endsAt) throw error;
      await sleep(100);
    }
  }
}
