/** Nodes that keep their address while their processes are killed and restarted. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { status } from "@grpc/grpc-js";
import type { StatusResponse } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { until } from "../until.ts";
import { type Ended, Processes, type Running, type StartOptions } from "./server-process.ts";
import { Stubs } from "./stubs.ts";

export type Environment = StartOptions["env"];

export class ManagedNode {
  /** The address for clients. */
  readonly endpoint: string;
  /** Whether the node is allowed to be down, until its next launch. */
  mayEnd = true;
  readonly #processes: Running[] = [];
  readonly #spawn: (env: Environment) => Running;
  #stubs: Stubs | undefined;

  constructor(endpoint: string, spawn: (env: Environment) => Running) {
    this.endpoint = endpoint;
    this.#spawn = spawn;
  }

  /** The newest process. */
  get process(): Running {
    const running = this.#processes.at(-1);
    if (running === undefined) throw new RangeError(`${this.endpoint} was not started`);
    return running;
  }

  /** The standard error of all its processes. */
  get log(): string {
    return this.#processes
      .map(({ stderr }) => stderr)
      .filter(Boolean)
      .join("\n");
  }

  /** Starts a process. The previous one must have ended. */
  launch(env?: Environment): Running {
    this.mayEnd = false;
    this.disconnect(); // A channel that was refused backs off before it reconnects.
    this.#processes.push(this.#spawn(env));
    return this.process;
  }

  signal(signal: NodeJS.Signals): void {
    this.process.signal(signal);
    if (signal === "SIGKILL" || signal === "SIGTERM") this.mayEnd = true;
  }

  kill(): Promise<Ended> {
    this.mayEnd = true;
    return this.process.kill();
  }

  stop(): Promise<Ended> {
    this.mayEnd = true;
    return this.process.stop();
  }

  /** @throws Error if the node has exited unexpectedly. */
  check(): void {
    if (this.mayEnd || !this.process.isOver) return;
    throw new Error(`the node at ${this.endpoint} exited unexpectedly:\n${this.process.stderr}`);
  }

  /** Returns `undefined` while the node is unreachable. */
  async status(): Promise<StatusResponse | undefined> {
    this.#stubs ??= new Stubs(this.endpoint);
    const answer = await this.#stubs.ask(this.#stubs.node, this.#stubs.node.status, {});
    if (answer.ok) return answer.value;
    this.check();
    if (answer.error.code === status.UNAVAILABLE) return undefined;
    throw new Error(`${this.endpoint}: ${answer.error.message}\n${this.process.stderr}`);
  }

  disconnect(): void {
    this.#stubs?.close();
    this.#stubs = undefined;
  }
}

export class NodeGroup<Id extends number = number, Node extends ManagedNode = ManagedNode> {
  readonly processes = new Processes();
  protected readonly nodes = new Map<Id, Node>();

  get all(): readonly Node[] {
    return [...this.nodes.values()];
  }

  get endpoints(): readonly string[] {
    return this.all.map(({ endpoint }) => endpoint);
  }

  get pids(): readonly number[] {
    return this.active.map((id) => this.process(id).pid);
  }

  /** The nodes that are expected to answer. */
  protected get active(): readonly Id[] {
    return [...this.nodes.keys()];
  }

  node(id: Id): Node {
    const node = this.nodes.get(id);
    if (node === undefined) throw new RangeError(`there is no node ${id}`);
    return node;
  }

  process(id: Id): Running {
    return this.node(id).process;
  }

  signal(id: Id, signal: NodeJS.Signals): void {
    this.node(id).signal(signal);
  }

  ended(id: Id): Promise<Ended> {
    return this.process(id).ended;
  }

  restart(id: Id, env?: Environment): void {
    this.node(id).launch(env);
  }

  /** Returns the node that serves, if any. @param except a node that would not answer */
  async leader(except?: Id): Promise<Id | undefined> {
    for (const id of this.active) {
      if (id !== except && (await this.node(id).status())?.serving) return id;
    }
    return undefined;
  }

  /** @throws Error if a node has exited unexpectedly. */
  checkNodes(): void {
    for (const node of this.all) node.check();
  }

  /** Resolves when every active node has answered. */
  async allAnswer(): Promise<void> {
    for (const id of this.active) await until(`node ${id} answers`, () => this.node(id).status());
  }

  saveLogs(folder: string): void {
    for (const [id, { log }] of this.nodes) writeFileSync(join(folder, `node-${id}.log`), log);
  }

  async end(): Promise<void> {
    for (const node of this.all) node.disconnect();
    await this.processes.end();
  }
}
