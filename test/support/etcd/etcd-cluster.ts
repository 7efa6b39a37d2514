/** A real etcd cluster on loopback, with ports that the system assigns. */

import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { ManagedNode } from "../processes/node-group.ts";
import { reservePorts } from "../processes/ports.ts";
import { Running } from "../processes/server-process.ts";
import { ETCD } from "../tools.ts";

export interface EtcdClusterOptions {
  /** @defaultValue 3 */
  readonly members?: number;
  /** Further flags of every member. */
  readonly flags?: readonly string[];
  /** Whether clients must use TLS: `flags` name the certificates. */
  readonly isSecure?: boolean;
}

export class EtcdMember extends ManagedNode {
  constructor(endpoint: string, args: readonly string[]) {
    super(endpoint, () => new Running(args, { program: ETCD }));
  }

  /** Returns when it accepts connections. */
  async start(): Promise<void> {
    this.launch();
    while (!(await accepts(this.endpoint))) {
      if (this.process.isOver) throw new Error(`etcd exited:\n${this.process.stderr}`);
      await delay(20);
    }
  }
}

export class EtcdCluster {
  readonly members: readonly EtcdMember[];
  readonly #directory: string;

  private constructor(members: readonly EtcdMember[], directory: string) {
    this.members = members;
    this.#directory = directory;
  }

  static async start(options: EtcdClusterOptions = {}): Promise<EtcdCluster> {
    const { members: count = 3, flags = [], isSecure = false } = options;
    const directory = mkdtempSync(join(tmpdir(), "tsoracle-etcd-"));
    const ports = await reservePorts(2 * count);
    const url = (port: number | undefined): string => `http://127.0.0.1:${port}`;
    const all = Array.from({ length: count }, (_, at) => `m${at}=${url(ports[count + at])}`);
    const members = Array.from({ length: count }, (_, at) => {
      const own = url(ports[at]);
      const peer = url(ports[count + at]);
      const client = isSecure ? own.replace("http:", "https:") : own;
      return new EtcdMember(`127.0.0.1:${ports[at]}`, [
        ...["--name", `m${at}`, "--data-dir", join(directory, `m${at}`)],
        ...["--listen-client-urls", client, "--advertise-client-urls", client],
        ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
        ...["--initial-cluster", all.join(","), "--initial-cluster-token", directory],
        ...["--log-level", "error", "--unsafe-no-fsync"],
        ...flags,
      ]);
    });
    const cluster = new EtcdCluster(members, directory);
    try {
      await Promise.all(members.map((member) => member.start()));
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  get endpoints(): readonly string[] {
    return this.members.map(({ endpoint }) => endpoint);
  }

  /** Copies the members' files, as a disk snapshot does. Returns a function that restores them. */
  async copy(): Promise<() => Promise<void>> {
    const replace = async (from: string, to: string): Promise<void> => {
      await Promise.all(this.members.map((member) => member.kill()));
      for (const at of this.members.keys()) {
        const target = join(this.#directory, `${to}${at}`);
        rmSync(target, { recursive: true, force: true });
        cpSync(join(this.#directory, `${from}${at}`), target, { recursive: true });
      }
      await Promise.all(this.members.map((member) => member.start()));
    };
    await replace("m", "copy");
    return () => replace("copy", "m");
  }

  async close(): Promise<void> {
    await Promise.all(this.members.map((member) => member.kill()));
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

async function accepts(endpoint: string): Promise<boolean> {
  const [host, port] = endpoint.split(":");
  const socket = connect({ host, port: Number(port) });
  return new Promise((resolve) => {
    socket.on("connect", () => resolve(true)).on("error", () => resolve(false));
  }).finally(() => socket.destroy()) as Promise<boolean>;
}
