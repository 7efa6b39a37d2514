import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { NodeResponse } from "../../../src/cli/remote/leader-calls.ts";
import { type ClusterReport, readCluster } from "../../../src/cli/status/health.ts";
import { loseUnsynced } from "../disk/synced-copy.ts";
import { permitCluster } from "../first-start.ts";
import { until } from "../until.ts";
import { type Environment, ManagedNode, NodeGroup } from "./node-group.ts";
import { PeerLinks } from "./peer-links.ts";
import { reservePorts } from "./ports.ts";
import { runInstead } from "./released-build.ts";
import type { Ended, Running } from "./server-process.ts";

export const NODES = [1, 2, 3] as const;
export type NodeNumber = (typeof NODES)[number];

/** The clock offset between consecutive nodes, if the option `fails` is set. */
const CLOCKS_APART_MS = 700;
const SYNCED_NODE = fileURLToPath(new URL("./programs/synced-node.ts", import.meta.url));

export interface ClusterOptions {
  /** Keeps the synced copies that `cutPower` needs. The nodes then run from source. */
  readonly losesPower?: boolean | undefined;
  /** Allows `ArmedNode` to inject failures at failpoints. */
  readonly fails?: boolean | undefined;
  /** Arguments for every node, in addition to those that configure the cluster. */
  readonly args?: readonly string[] | undefined;
  /** Returns additional arguments for each start of a node. */
  readonly startArgs?: ((node: NodeNumber) => readonly string[]) | undefined;
  /** The environment of each node's first process. */
  readonly env?: ((node: NodeNumber) => Readonly<Record<string, string>> | undefined) | undefined;
  /**
   * Selects the build for each start of a node. Returns the path of another build's command, or
   * `undefined` for the current build.
   */
  readonly command?: ((node: NodeNumber) => string | undefined) | undefined;
}

export class OracleCluster extends NodeGroup<NodeNumber> {
  readonly links: PeerLinks;
  readonly #root = this.processes.directory();

  private constructor(links: PeerLinks) {
    super();
    this.links = links;
  }

  static async start(options: ClusterOptions = {}): Promise<OracleCluster> {
    const ports = await reservePorts(2 * NODES.length);
    const peerPort = (node: number): number => ports[node - 1] ?? 0;
    const address = (node: number): string => `127.0.0.1:${ports[NODES.length + node - 1]}`;
    const cluster = new OracleCluster(await PeerLinks.open(NODES, peerPort));
    const list = (addressOf: (node: NodeNumber) => string): string =>
      NODES.map((node) => `${node}=${addressOf(node)}`).join(",");
    let isNew = true;
    for (const node of NODES) {
      const args = [
        ...["serve", "paxos", "--node-id", String(node), "--data-dir", cluster.directory(node)],
        ...["--listen", address(node), "--peer-listen", `127.0.0.1:${peerPort(node)}`],
        ...["--peers", list((peer) => cluster.links.address(peer)), "--tso-peers", list(address)],
        ...(options.args ?? []),
      ];
      const spawn = (env: Environment): Running => {
        const command = options.command?.(node);
        if (isNew) permitCluster(cluster.directory(node));
        isNew = false;
        cluster.links.proxies.get(node)?.open();
        return cluster.processes.start([...args, ...(options.startArgs?.(node) ?? [])], {
          script: options.losesPower ? SYNCED_NODE : undefined,
          fails: options.fails,
          wrapper: command === undefined ? undefined : runInstead(command),
          env: { CLOCK_BEHIND_MS: String(CLOCKS_APART_MS * (node - 1)), ...env },
        });
      };
      cluster.nodes.set(node, new ManagedNode(address(node), spawn));
      cluster.restart(node, options.env?.(node));
    }
    return cluster;
  }

  directory(node: NodeNumber): string {
    return join(this.#root, `data-${node}`);
  }

  override signal(node: NodeNumber, signal: NodeJS.Signals): void {
    super.signal(node, signal);
    if (signal === "SIGKILL") this.links.proxies.get(node)?.refuse();
  }

  override async ended(node: NodeNumber): Promise<Ended> {
    const ended = await super.ended(node);
    this.links.proxies.get(node)?.refuse();
    return ended;
  }

  /**
   * Performs one step of a rolling restart: sends SIGTERM, restarts the node after it exits, and
   * waits until all nodes have caught up.
   * @throws Error if the exit code is not 0
   */
  async restartInTurn(node: NodeNumber): Promise<Ended> {
    this.signal(node, "SIGTERM");
    const ended = await this.ended(node);
    if (ended.code !== 0) {
      throw new Error(`node ${node} ended with ${ended.code}:\n${ended.stderr}`);
    }
    this.restart(node);
    await this.waitForCatchUp();
    return ended;
  }

  /** Kills all nodes simultaneously, discards their unsynced data, and restarts them. */
  async cutPower(): Promise<void> {
    for (const node of NODES) this.signal(node, "SIGKILL");
    await Promise.all(NODES.map((node) => this.ended(node)));
    for (const node of NODES) {
      loseUnsynced(this.directory(node));
      this.restart(node);
    }
  }

  /** What `tsoracle status` would say. */
  async report(): Promise<ClusterReport> {
    const answers = NODES.map(async (node): Promise<NodeResponse> => {
      const { endpoint } = this.node(node);
      const status = await this.node(node).status();
      return status === undefined
        ? { type: "unreachable", endpoint, problem: "no answer" }
        : { type: "responded", endpoint, status };
    });
    return readCluster(await Promise.all(answers));
  }

  /** Waits until all nodes are running, follow one leader, and have nearly caught up with it. */
  async waitForCatchUp(): Promise<void> {
    let last = "";
    const hasCaughtUp = async (): Promise<true | undefined> => {
      this.checkNodes();
      const { mayFail, summary, findings } = await this.report();
      last = [summary, ...findings.map(({ problem }) => problem)].join("\n");
      // A cluster at its limit of sequences is degraded, and is restarted to raise that limit.
      const isHealthy = findings.every(({ code }) => code === "sequences-limit");
      return (mayFail === 1 && isHealthy) || undefined;
    };
    try {
      // Infrequent polling leaves the CPU to the nodes that are starting.
      await until("all nodes are in sync", hasCaughtUp, 50);
    } catch (cause) {
      throw new Error(`not all nodes are in sync: ${last}`, { cause });
    }
  }

  override end(): Promise<void> {
    this.links.close();
    return super.end();
  }
}
