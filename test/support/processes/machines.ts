/**
 * Machines whose nodes join and leave one cluster: real processes of `tsoracle serve paxos`. Each
 * machine keeps its addresses, and can lose its disk.
 */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { StatusResponse } from "../../../src/gen/tsoracle/node/v1/node.ts";
import { until } from "../until.ts";
import type { ServedNodes } from "./cluster-run.ts";
import { reservePorts } from "./ports.ts";
import { type Ended, Processes, type Running } from "./server-process.ts";
import { Stubs } from "./stubs.ts";

/** With this reason a node may end by itself. */
const REMOVED = /was removed from cluster/;

export class Machine {
  /** From 1 on. Founders have the same number as node. */
  readonly number: number;
  /** Where clients reach it, and where the other nodes do. */
  readonly endpoint: string;
  readonly address: string;
  readonly directory: string;
  /** Every process on it, in order. */
  readonly processes: Running[] = [];
  readonly #start: (args: readonly string[]) => Running;
  #args: readonly string[] = [];
  #stubs: Stubs | undefined;
  #isOn = false;

  constructor(
    number: number,
    [endpoint, address]: readonly [string, string],
    directory: string,
    start: (args: readonly string[]) => Running,
  ) {
    this.number = number;
    this.endpoint = endpoint;
    this.address = address;
    this.directory = directory;
    this.#start = start;
  }

  /** Whether its node is meant to run. */
  get isOn(): boolean {
    return this.#isOn;
  }

  get process(): Running {
    const running = this.processes.at(-1);
    if (running === undefined) throw new RangeError(`machine ${this.number} was not started`);
    return running;
  }

  /** Runs `serve paxos` on its directory. Without arguments, with those of the last start. */
  start(args: readonly string[] = this.#args): Running {
    this.#args = args;
    this.#isOn = true;
    this.#stubs?.close(); // a channel that was refused for long waits before it tries again
    this.#stubs = undefined;
    const running = this.#start(["serve", "paxos", "--data-dir", this.directory, ...args]);
    this.processes.push(running);
    return running;
  }

  /** Starts a node that is to join a cluster, through these members. */
  join(through: string, args: readonly string[] = []): Running {
    const listen = ["--listen", this.endpoint, "--peer-listen", this.address];
    return this.start(["--join", through, ...listen, ...args]);
  }

  /** Starts a node that must not run. */
  async startInVain(args?: readonly string[]): Promise<Ended> {
    const running = this.start(args);
    this.#isOn = false;
    return running.ended;
  }

  kill(): Promise<Ended> {
    this.#isOn = false;
    return this.process.kill();
  }

  stop(): Promise<Ended> {
    this.#isOn = false;
    return this.process.stop();
  }

  /** The node must have ended. */
  loseDisk(): void {
    rmSync(this.directory, { recursive: true });
  }

  /** The id of its node in the cluster, as soon as it belongs to one. */
  async memberId(): Promise<number> {
    const { node } = await this.process.logged("cluster-joined");
    return Number(node);
  }

  /** Undefined if nothing answers. */
  async status(): Promise<StatusResponse | undefined> {
    this.#stubs ??= new Stubs(this.endpoint);
    const stubs = this.#stubs;
    const answer = await stubs.ask(stubs.node, stubs.node.status, {});
    return answer.ok ? answer.value : undefined;
  }

  /** @throws Error if its node has ended by itself */
  check(): void {
    const { isOver, stderr } = this.process;
    if (this.#isOn && isOver && !REMOVED.test(stderr)) {
      throw new Error(`machine ${this.number}: its node has ended by itself:\n${stderr}`);
    }
  }

  close(): void {
    this.#isOn = false;
    this.#stubs?.close();
  }
}

export class Machines implements ServedNodes {
  readonly all: readonly Machine[];
  readonly #processes: Processes;

  private constructor(processes: Processes, all: readonly Machine[]) {
    this.#processes = processes;
    this.all = all;
  }

  /** @param args of every node, beside those that give it its place */
  static async of(count: number, args: readonly string[] = []): Promise<Machines> {
    const processes = new Processes();
    const ports = await reservePorts(2 * count);
    const machines = Array.from({ length: count }, (_, index) => {
      const endpoint = `127.0.0.1:${ports[index]}`;
      const address = `127.0.0.1:${ports[count + index]}`;
      const directory = join(processes.directory(), "data");
      return new Machine(index + 1, [endpoint, address], directory, (own) =>
        processes.start([...own, ...args]),
      );
    });
    return new Machines(processes, machines);
  }

  get endpoints(): readonly string[] {
    return this.all.map(({ endpoint }) => endpoint);
  }

  /** Where the first machines listen for the other nodes, as `--join` takes them. */
  addresses(count: number): string {
    return this.all
      .slice(0, count)
      .map(({ address }) => address)
      .join(",");
  }

  machine(number: number): Machine {
    const machine = this.all[number - 1];
    if (machine === undefined) throw new RangeError(`there is no machine ${number}`);
    return machine;
  }

  /** Starts the founders, each with a command line that serves an empty disk as well. */
  found(count: number, args: readonly string[] = []): void {
    const founders = this.all.slice(0, count);
    const list = (of: (machine: Machine) => string): string =>
      founders.map((each) => `${each.number}=${of(each)}`).join(",");
    for (const { number } of founders) {
      this.machine(number).start([
        ...["--node-id", `${number}`, "--join", this.addresses(count)],
        ...["--peers", list(({ address }) => address)],
        ...["--tso-peers", list(({ endpoint }) => endpoint)],
        ...(count === 1 ? ["--init"] : []),
        ...args,
      ]);
    }
  }

  /** Begins `tsoracle admin`, for the cluster of these machines. */
  admin(...args: readonly string[]): Running {
    return this.#processes.start(["admin", ...args, "--endpoints", this.endpoints.join(",")]);
  }

  /** Runs a server without a cluster. @returns where it serves clients */
  async serveAlone(): Promise<string> {
    return (await this.#processes.serve(this.#processes.directory())).address;
  }

  /** Any other command. */
  run(args: readonly string[]): Promise<Ended> {
    return this.#processes.run(args);
  }

  /** Of the nodes that run. */
  get pids(): readonly number[] {
    return this.#running.map(({ process }) => process.pid);
  }

  /** The machine whose node serves clients. */
  async leader(): Promise<Machine> {
    return until("a node serves", async () => {
      this.checkNodes();
      for (const machine of this.#running) {
        if ((await machine.status())?.serving === true) return machine;
      }
      return undefined;
    });
  }

  checkNodes(): void {
    for (const machine of this.#running) machine.check();
  }

  async allAnswer(): Promise<void> {
    for (const machine of this.#running) {
      await until(`machine ${machine.number} answers`, () => {
        machine.check();
        return machine.status();
      });
    }
  }

  saveLogs(folder: string): void {
    for (const { number, processes } of this.all) {
      writeFileSync(
        join(folder, `machine-${number}.log`),
        processes.map(({ stderr }) => stderr).join("\n"),
      );
    }
  }

  async end(): Promise<void> {
    for (const machine of this.all) machine.close();
    await this.#processes.end();
  }

  get #running(): readonly Machine[] {
    return this.all.filter(({ isOn }) => isOn);
  }
}
