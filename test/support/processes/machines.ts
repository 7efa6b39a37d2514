/**
 * Machines whose nodes join and leave one cluster: real processes of `tsoracle serve paxos`. Each
 * machine keeps its addresses, and can lose its disk.
 */

import { rmSync } from "node:fs";
import { join } from "node:path";
import { permitCluster } from "../first-start.ts";
import { until } from "../until.ts";
import { ManagedNode, NodeGroup } from "./node-group.ts";
import { reservePort } from "./ports.ts";
import type { Ended, Running } from "./server-process.ts";

/** The only reason for which a node may exit without being stopped. */
const REMOVED = /was removed from cluster/;

export class Machine extends ManagedNode {
  /** Starts at 1. A founder's node ID is this number. */
  readonly number: number;
  /** The address for peers. */
  readonly address: string;
  readonly directory: string;
  #args: readonly string[] = [];

  constructor(
    number: number,
    [endpoint, address]: readonly [string, string],
    directory: string,
    start: (args: readonly string[]) => Running,
  ) {
    super(endpoint, () => start(["serve", "paxos", "--data-dir", directory, ...this.#args]));
    this.number = number;
    this.address = address;
    this.directory = directory;
  }

  /** Whether its node is meant to run. */
  get isOn(): boolean {
    return !this.mayEnd;
  }

  /** Runs `serve paxos` on the machine's directory, by default with the previous arguments. */
  start(args: readonly string[] = this.#args): Running {
    this.#args = args;
    return this.launch();
  }

  /** Starts a node that is to join a cluster, through these members. */
  join(through: string, args: readonly string[] = []): Running {
    const listen = ["--listen", this.endpoint, "--peer-listen", this.address];
    return this.start(["--join", through, ...listen, ...args]);
  }

  /** Starts a node that is expected to refuse to run, and waits for its exit. */
  async startExpectingExit(args?: readonly string[]): Promise<Ended> {
    const running = this.start(args);
    this.mayEnd = true;
    return running.ended;
  }

  /** Deletes the data directory. The node must have exited. */
  loseDisk(): void {
    rmSync(this.directory, { recursive: true });
  }

  /** The id of its node in the cluster, as soon as it belongs to one. */
  async memberId(): Promise<number> {
    const { node } = await this.process.logged("cluster-joined");
    return Number(node);
  }

  override check(): void {
    if (this.isOn && !REMOVED.test(this.process.stderr)) super.check();
  }
}

export class Machines extends NodeGroup<number, Machine> {
  /** @param args further flags of every node */
  static async of(count: number, args: readonly string[] = []): Promise<Machines> {
    const machines = new Machines();
    const start = (own: readonly string[]) => machines.processes.start([...own, ...args]);
    for (let number = 1; number <= count; number++) {
      const endpoint = `127.0.0.1:${await reservePort()}`;
      const address = `127.0.0.1:${await reservePort()}`;
      const directory = join(machines.processes.directory(), "data");
      machines.nodes.set(number, new Machine(number, [endpoint, address], directory, start));
    }
    return machines;
  }

  /** Returns the peer addresses of the first `count` machines, in the format of `--join`. */
  addresses(count: number): string {
    return this.all
      .slice(0, count)
      .map(({ address }) => address)
      .join(",");
  }

  /** Starts the founders, with arguments that also work after the loss of a disk. */
  found(count: number, args: readonly string[] = []): void {
    const founders = this.all.slice(0, count);
    const list = (of: (machine: Machine) => string): string =>
      founders.map((each) => `${each.number}=${of(each)}`).join(",");
    permitCluster(this.node(1).directory);
    for (const { number } of founders) {
      this.node(number).start([
        ...["--node-id", `${number}`, "--join", this.addresses(count)],
        ...["--peers", list(({ address }) => address)],
        ...["--tso-peers", list(({ endpoint }) => endpoint)],
        ...args,
      ]);
    }
  }

  /** Starts `tsoracle admin` with the endpoints of these machines. */
  admin(...args: readonly string[]): Running {
    return this.processes.start(["admin", ...args, "--endpoints", this.endpoints.join(",")]);
  }

  /** Starts a standalone server, and returns its address for clients. */
  async serveAlone(): Promise<string> {
    return (await this.processes.serve(this.processes.directory())).address;
  }

  /** Waits for a machine whose node serves clients. */
  async waitForLeader(): Promise<Machine> {
    const leader = await until("a node serves", () => {
      this.checkNodes();
      return this.leader();
    });
    return this.node(leader);
  }

  protected override get active(): readonly number[] {
    return this.all.filter(({ isOn }) => isOn).map(({ number }) => number);
  }
}
