/** Three real nodes, `tsoracle serve paxos`, with a proxy in front of each for its peers. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { status } from "@grpc/grpc-js";
import type { NodeResponse } from "../../../src/cli/remote/leader-calls.ts";
import { type ClusterReport, readCluster } from "../../../src/cli/status/health.ts";
import type { StatusResponse } from "../../../src/gen/tsoracle/node/v1/node.ts";
import { loseUnsynced } from "../disk/synced-copy.ts";
import { until } from "../until.ts";
import { PeerLinks } from "./peer-links.ts";
import { reservePorts } from "./ports.ts";
import { runInstead } from "./released-build.ts";
import { type Ended, Processes, type Running } from "./server-process.ts";
import { Stubs } from "./stubs.ts";

export const NODES = [1, 2, 3] as const;
export type NodeNumber = (typeof NODES)[number];

/** From one node to the next, where they can be broken. */
const CLOCKS_APART_MS = 700;
const SYNCED_NODE = fileURLToPath(new URL("./programs/synced-node.ts", import.meta.url));

export interface ClusterOptions {
  /** Keeps what `cutPower` needs. The nodes run from their source then. */
  readonly losesPower?: boolean | undefined;
  /** Nodes can be broken at failpoints: see `ArmedNode`. */
  readonly fails?: boolean | undefined;
  /** Of the command, beside those that make it a node of this cluster. */
  readonly args?: readonly string[] | undefined;
  /** Asked at each start of a node: further arguments. */
  readonly startArgs?: ((node: NodeNumber) => readonly string[]) | undefined;
  /** The environment of each node's first process. */
  readonly env?: ((node: NodeNumber) => Readonly<Record<string, string>> | undefined) | undefined;
  /**
   * Asked at each start of a node: the file of another build's command, which it runs then.
   * `undefined`: the present build.
   */
  readonly command?: ((node: NodeNumber) => string | undefined) | undefined;
}

interface ClusterNode {
  /** Where clients find it. */
  readonly address: string;
  readonly directory: string;
  readonly args: readonly string[];
  /** All that there were, in order. */
  readonly processes: Running[];
  stubs: Stubs;
  /** It was killed, or asked to end. */
  mayEnd: boolean;
}

export class OracleCluster {
  readonly links: PeerLinks;
  readonly #processes: Processes;
  readonly #options: ClusterOptions;
  readonly #nodes: ReadonlyMap<NodeNumber, ClusterNode>;

  private constructor(
    processes: Processes,
    options: ClusterOptions,
    links: PeerLinks,
    nodes: ReadonlyMap<NodeNumber, ClusterNode>,
  ) {
    this.#processes = processes;
    this.#options = options;
    this.links = links;
    this.#nodes = nodes;
  }

  static async start(options: ClusterOptions = {}): Promise<OracleCluster> {
    const processes = new Processes();
    const ports = await reservePorts(2 * NODES.length);
    const peerPort = (node: number): number => ports[node - 1] ?? 0;
    const address = (node: number): string => `127.0.0.1:${ports[NODES.length + node - 1]}`;
    const links = await PeerLinks.open(NODES, peerPort);
    const list = (addressOf: (node: NodeNumber) => string): string =>
      NODES.map((node) => `${node}=${addressOf(node)}`).join(",");
    const common = ["--peers", list((node) => links.address(node)), "--tso-peers", list(address)];
    const nodes = NODES.map((node): readonly [NodeNumber, ClusterNode] => {
      const own = [
        "--node-id",
        String(node),
        "--listen",
        address(node),
        "--peer-listen",
        `127.0.0.1:${peerPort(node)}`,
      ];
      const directory = join(processes.directory(), "data");
      const args = [
        "serve",
        "paxos",
        ...own,
        ...common,
        "--data-dir",
        directory,
        ...(options.args ?? []),
      ];
      return [
        node,
        {
          address: address(node),
          directory,
          args,
          processes: [],
          stubs: new Stubs(address(node)),
          mayEnd: false,
        },
      ];
    });
    const cluster = new OracleCluster(processes, options, links, new Map(nodes));
    for (const node of NODES) cluster.#start(node, options.env?.(node));
    return cluster;
  }

  /** Where clients find the nodes. */
  get endpoints(): readonly string[] {
    return [...this.#nodes.values()].map(({ address }) => address);
  }

  signal(node: NodeNumber, signal: "SIGKILL" | "SIGTERM" | "SIGSTOP" | "SIGCONT"): void {
    this.#last(node).signal(signal);
    if (signal === "SIGKILL") this.links.proxies.get(node)?.refuse();
    if (signal === "SIGKILL" || signal === "SIGTERM") this.#node(node).mayEnd = true;
  }

  /** Its newest process. */
  process(node: NodeNumber): Running {
    return this.#last(node);
  }

  directory(node: NodeNumber): string {
    return this.#node(node).directory;
  }

  /** Whether it may end by itself from now on, until it is started again. */
  excuse(node: NodeNumber, mayEnd: boolean): void {
    this.#node(node).mayEnd = mayEnd;
  }

  /** @throws Error where a node has ended by itself. */
  checkNodes(): void {
    for (const [node, { mayEnd }] of this.#nodes) {
      const { isOver, stderr } = this.#last(node);
      if (isOver && !mayEnd) throw new Error(`node ${node} has ended by itself:\n${stderr}`);
    }
  }

  /** Once the process of that node is gone. */
  async ended(node: NodeNumber): Promise<Ended> {
    const ended = await this.#last(node).ended;
    this.links.proxies.get(node)?.refuse();
    return ended;
  }

  /** Starts it again, with the same command line. */
  restart(node: NodeNumber, env?: Readonly<Record<string, string>>): void {
    const known = this.#node(node);
    known.mayEnd = false;
    this.links.proxies.get(node)?.open();
    this.#start(node, env);
    known.stubs.close(); // a channel that was refused for long takes its time to try again
    known.stubs = new Stubs(known.address);
  }

  /**
   * As an operator restarts a node: SIGTERM, a start once it has ended, and patience until all
   * nodes are in step.
   * @throws Error where it does not end with exit code 0.
   */
  async restartInTurn(node: NodeNumber): Promise<Ended> {
    this.signal(node, "SIGTERM");
    const ended = await this.ended(node);
    if (ended.code !== 0) {
      throw new Error(`node ${node} ended with ${ended.code}:\n${ended.stderr}`);
    }
    this.restart(node);
    await this.inStep();
    return ended;
  }

  /**
   * All nodes are gone at one instant, and with them whatever they had not synced. Then they are
   * started again.
   */
  async cutPower(): Promise<void> {
    for (const node of NODES) this.signal(node, "SIGKILL");
    await Promise.all(NODES.map((node) => this.ended(node)));
    for (const node of NODES) {
      loseUnsynced(this.#node(node).directory);
      this.restart(node);
    }
  }

  /** The node that serves, if one does. */
  async leader(): Promise<NodeNumber | undefined> {
    for (const node of NODES) if ((await this.status(node))?.serving) return node;
    return undefined;
  }

  /** What `tsoracle status` would say. */
  async report(): Promise<ClusterReport> {
    const answers = NODES.map(async (node): Promise<NodeResponse> => {
      const { address: endpoint } = this.#node(node);
      const status = await this.status(node);
      return status === undefined
        ? { type: "unreachable", endpoint, problem: "no answer" }
        : { type: "responded", endpoint, status };
    });
    return readCluster(await Promise.all(answers));
  }

  /** Returns when all nodes run, follow one leader, and have nearly all that it has. */
  async inStep(): Promise<void> {
    let last = "";
    const isInStep = async (): Promise<true | undefined> => {
      this.checkNodes();
      const { health, summary, findings } = await this.report();
      last = [summary, ...findings].join("\n");
      return health === "ok" || undefined;
    };
    try {
      // nodes that start need the processor themselves
      await until("all nodes are in sync", isInStep, 50);
    } catch (cause) {
      throw new Error(`not all nodes are in sync: ${last}`, { cause });
    }
  }

  /** Returns when every node has answered. */
  async allAnswer(): Promise<void> {
    for (const node of NODES) await until(`node ${node} answers`, () => this.status(node));
  }

  /** What all processes of each node have logged. */
  saveLogs(folder: string): void {
    for (const [node, { processes }] of this.#nodes) {
      writeFileSync(
        join(folder, `node-${node}.log`),
        processes.map(({ stderr }) => stderr).join("\n"),
      );
    }
  }

  /** What the node says of itself; `undefined` while there is nobody to answer. */
  async status(node: NodeNumber): Promise<StatusResponse | undefined> {
    const { stubs } = this.#node(node);
    const answer = await stubs.ask(stubs.node, stubs.node.status, {});
    if (answer.ok) return answer.value;
    const { isOver, stderr } = this.#last(node);
    if (answer.error.code !== status.UNAVAILABLE || (isOver && !this.#node(node).mayEnd)) {
      throw new Error(`node ${node}: ${answer.error.message}\n${stderr}`);
    }
    return undefined;
  }

  async end(): Promise<void> {
    for (const { stubs } of this.#nodes.values()) stubs.close();
    this.links.close();
    await this.#processes.end();
  }

  #start(node: NodeNumber, env?: Readonly<Record<string, string>>): void {
    const { args, processes } = this.#node(node);
    const { losesPower = false, fails } = this.#options;
    const command = this.#options.command?.(node);
    const clock = { CLOCK_BEHIND_MS: String(CLOCKS_APART_MS * (node - 1)) };
    const running = this.#processes.start([...args, ...(this.#options.startArgs?.(node) ?? [])], {
      script: losesPower ? SYNCED_NODE : undefined,
      fails,
      wrapper: command === undefined ? undefined : runInstead(command),
      env: { ...clock, ...env },
    });
    processes.push(running);
  }

  #last(node: NodeNumber): Running {
    const running = this.#node(node).processes.at(-1);
    if (running === undefined) throw new RangeError(`node ${node} was not started`);
    return running;
  }

  #node(node: NodeNumber): ClusterNode {
    const known = this.#nodes.get(node);
    if (known === undefined) throw new RangeError(`there is no node ${node}`);
    return known;
  }
}
