/**
 * A whole cluster in one process and in virtual time: nodes with their log, journal, oracle and
 * server on disks in memory, clients, and any state machines of an application on the same log.
 * Failures can be injected at the failpoints of the real code.
 */

import { invalidOption } from "../../base/errors.ts";
import type { FailpointName } from "../../base/failpoint-sites.ts";
import { createPrng, type Prng } from "../../base/prng.ts";
import type { ClientOptions } from "../../client/options.ts";
import { OracleClient } from "../../client/oracle-client.ts";
import { envelope } from "../../envelope/envelope.ts";
import type { StateMachine } from "../../log.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import type { PaxosNodeOptions } from "../../paxos/node/options.ts";
import { MemoryNetwork } from "../../paxos/transport/memory.ts";
import { Serving } from "../../server/requests/serving.ts";
import { claimMethods } from "../../server/rpc/claim-service.ts";
import { tsoMethods } from "../../server/rpc/tso-service.ts";
import {
  type OracleServerOptions,
  resolveServerOptions,
  SERVER_OPTIONS,
} from "../../server/shared/options.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import { FailurePlan, parseFailures, type ScheduledFailure } from "../failpoints/schedule.ts";
import { FaultyDisk } from "../faulty-disk.ts";
import { ClientWire, type ListeningNode } from "./client-wire.ts";
import { ProcessFailures } from "./failures.ts";
import { extendTimers, IdleTimers, WALL_MS } from "./idle-timers.ts";
import {
  endpointOf,
  type FailoverNode,
  type OpenNode,
  openFile,
  openLog,
  peerAddress,
} from "./node.ts";
import { armProcesses, VirtualProcess } from "./virtual-process.ts";

export interface FailoverOptions<Machines extends Readonly<Record<string, StateMachine>>> {
  /** Decides what is random: delays, elections, failures with a probability. @defaultValue 0 */
  readonly seed?: number | undefined;
  /** 1 to 9. @defaultValue 3 */
  readonly nodes?: number | undefined;
  /**
   * `"log"`: nodes with a replicated log, like `tsoracle serve paxos`. `"file"`: one node with a
   * journal, like `tsoracle serve file`.
   * @defaultValue "log"
   */
  readonly keeps?: "log" | "file" | undefined;
  /**
   * Creates an application's state machines, by their channels on the log, whenever a node starts.
   * @defaultValue none
   */
  readonly machines?: (() => Machines) | undefined;
  /** @defaultValue elections that take a second, and a snapshot every 200 entries */
  readonly core?: PaxosNodeOptions["core"];
  /** How far the clock of each node is off, ms. @defaultValue 0 */
  readonly clocksOffMs?: readonly number[] | undefined;
  readonly server?:
    | Pick<
        OracleServerOptions,
        "windowAheadMs" | "failoverAdvanceMs" | "leaseTtlFloorMs" | "claims"
      >
    | undefined;
}

/**
 * Where a failure happens: on the node that leads when it is armed, on the one of the others that
 * reaches the site first, in the clients, or on the node with this id.
 */
export type FailurePlace = "leader" | "others" | "client" | number;

interface Running<Machines> extends FailoverNode<Machines>, ListeningNode {
  readonly serving: Serving;
  readonly driver: ConsensusDriver;
}

/** Virtual time that `until` waits. */
const UNTIL_MS = 120_000;
/**
 * A flush mostly takes longer than a message, so an entry may be decided before the leader itself
 * has flushed it.
 */
const FLUSH_MS_MAX = 10;
/** Time between two attempts to start a node that ends by itself. */
const RESTART_MS = 1_000;
/** Time from an error that ends a node until its process is gone. */
const EXIT_MS = 5;
/**
 * How long connections from before an interruption stay silent after it. TCP sends again after a
 * pause that has doubled several times by then.
 */
const SILENT_MS = 60_000;

/**
 * Nodes, servers and clients that run in this process until `end()`. Their virtual time passes only
 * while all of them wait.
 */
export class FailoverCluster<
  Machines extends Readonly<Record<string, StateMachine>> = Readonly<Record<string, never>>,
> {
  /** Why nodes ended by themselves. */
  readonly faults: string[] = [];
  readonly #options: FailoverOptions<Machines>;
  readonly #timers = new IdleTimers();
  readonly #prng: Prng;
  readonly #network: MemoryNetwork;
  readonly #failures = new ProcessFailures({
    kill: (process) => {
      for (const [id, each] of this.#processes) if (each === process) this.kill(id);
    },
    sleep: (process, ms) => this.#sleep(process, ms),
    pass: (ms) => this.pass(ms),
  });
  readonly #clientProcess = new VirtualProcess((...visit) => this.#failures.visit(...visit));
  readonly #disks = new Map<number, FaultyDisk>();
  /** How far each node's wall clock is off, ms. */
  readonly #clocksOffMs: number[];
  readonly #processes = new Map<number, VirtualProcess>();
  readonly #running = new Map<number, Running<Machines>>();
  /** Nodes whose links are interrupted: see `silence`. */
  readonly #silenced = new Set<number>();
  /** Processes that have failed, and end in a moment. */
  readonly #ending = new Set<VirtualProcess>();
  readonly #clients: OracleClient[] = [];
  readonly #disarm: () => void;

  private constructor(options: FailoverOptions<Machines>) {
    const { seed = 0 } = options;
    this.#options = options;
    this.#clocksOffMs = [...(options.clocksOffMs ?? [])];
    this.#prng = createPrng(seed);
    this.#network = new MemoryNetwork({ seed, timers: this.#timers, delayMaxMs: 2 });
    // Last, because it makes this the one cluster of the process, until `end()`.
    this.#disarm = armProcesses(this.#clientProcess);
  }

  /**
   * Returns once the cluster serves. One cluster runs in a process at a time.
   * @throws OracleError TSO_INVALID_OPTION; Error where no node ever serves, with the reasons why
   * nodes ended
   */
  static async start<
    Machines extends Readonly<Record<string, StateMachine>> = Readonly<Record<string, never>>,
  >(options: FailoverOptions<Machines> = {}): Promise<FailoverCluster<Machines>> {
    warnOfUnknownOptions("FailoverCluster.start", options, {
      seed: true,
      nodes: true,
      keeps: true,
      machines: true,
      core: true,
      clocksOffMs: true,
      server: true,
    });
    warnOfUnknownOptions("server", options.server, SERVER_OPTIONS);
    const { nodes = 3, keeps = "log" } = options;
    if (!Number.isInteger(nodes) || nodes < 1 || nodes > 9)
      throw invalidOption(`nodes ${nodes} is not from 1 to 9`);
    if (keeps === "file" && (nodes !== 1 || options.machines !== undefined))
      throw invalidOption(
        'keeps "file" means one node without a log: nodes must be 1, and machines absent',
      );
    const cluster = new FailoverCluster(options);
    try {
      for (const id of cluster.ids) cluster.restart(id);
      await cluster.serves();
      return cluster;
    } catch (error) {
      await cluster.end();
      throw error;
    }
  }

  get ids(): readonly number[] {
    return Array.from({ length: this.#options.nodes ?? 3 }, (_, index) => index + 1);
  }

  /** How often each failpoint was reached. */
  get reached(): Map<FailpointName, number> {
    return this.#failures.reached;
  }

  /** How often a failure happened at each failpoint. */
  get happened(): Map<FailpointName, number> {
    return this.#failures.happened;
  }

  /** Virtual time since the start, ms. */
  get now(): number {
    return this.#timers.now();
  }

  /**
   * The node whose server serves; while two believe that they do, the one with the higher epoch.
   */
  get leader(): number | undefined {
    const serving = [...this.#running.values()].flatMap(({ id, serving: { state } }) =>
      state.type === "serving" ? [{ id, epoch: state.epoch }] : [],
    );
    return serving.sort((a, b) => (a.epoch < b.epoch ? 1 : -1))[0]?.id;
  }

  /** How many leases the leader has on record. */
  get leaseCount(): number {
    return this.#running.get(this.leader ?? 0)?.driver.view().leaseCount ?? 0;
  }

  /** @throws TypeError where the node does not run */
  node(id: number): FailoverNode<Machines> {
    const running = this.#running.get(id);
    if (running === undefined) throw new TypeError(`node ${id} does not run`);
    return running;
  }

  isRunning(id: number): boolean {
    return this.#running.has(id);
  }

  /** Connects a client to the nodes `ids`. Its deadlines are in virtual time. */
  client(options: ClientOptions = {}, ids: readonly number[] = this.ids): OracleClient {
    const wire = new ClientWire({
      timers: this.#timers,
      at: (endpoint) => this.#listeningAt(endpoint),
      delayMs: () => 0.1 + this.#prng.next(),
    });
    const world = {
      transport: wire,
      timers: extendTimers(this.#timers),
      random: () => this.#prng.next(),
    };
    const client = OracleClient.inWorld(ids.map(endpointOf), options, world);
    this.#clients.push(client);
    return client;
  }

  /**
   * Arms failures from now on: a list, or the text that `parseFailures` reads. At a site whose code
   * cannot wait, a delay suspends the whole node.
   * @throws OracleError TSO_INVALID_ARGUMENT
   */
  arm(place: FailurePlace, failures: readonly ScheduledFailure[] | string): void {
    const listed = typeof failures === "string" ? parseFailures(failures) : failures;
    const plan = new FailurePlan(listed, this.#prng.below(2 ** 32));
    for (const process of this.#processesAt(place)) this.#failures.arm(process, plan);
  }

  /** Ends all stalls. */
  release(): void {
    this.#failures.release();
  }

  /**
   * Kills the node's process, or cuts the power of its machine, which loses all or parts of what
   * was not flushed. The seed decides.
   */
  kill(id: number): void {
    const process = this.#processes.get(id);
    if (process === undefined) return;
    const prng = this.#prng;
    this.#end(
      id,
      process,
      prng.pick([
        (disk) => disk.kill(),
        (disk) => disk.powerCut("drops"),
        (disk) => disk.powerCut(prng),
      ]),
    );
  }

  /** Suspends a node for this time, as when its virtual machine is paused. */
  sleep(id: number, ms: number): void {
    const process = this.#processes.get(id);
    if (process !== undefined) this.#sleep(process, ms);
  }

  /**
   * For this time, the network drops everything between a node and the others, and no end learns of
   * it. Connections from before stay silent for a minute more.
   */
  silence(id: number, ms: number): void {
    if (!this.#processes.has(id)) return;
    for (const other of this.ids)
      if (other !== id) this.#network.hold(peerAddress(id), peerAddress(other), true);
    this.#silenced.add(id);
    this.#timers.after(ms, () => this.#restoreLinks(id));
  }

  /** Starts a node with the content of its disk, unless it runs. */
  restart(id: number): void {
    if (this.#processes.has(id)) return;
    const process = new VirtualProcess((...visit) => this.#failures.visit(...visit));
    this.#processes.set(id, process);
    process.run(() => {
      this.#open(id, process).catch((error: unknown) => this.#onFault(id, process, error));
    });
  }

  /**
   * Asks the leader to hand over its leadership, as a node does that is asked to stop. Does not
   * wait for the result.
   */
  handOver(): void {
    const running = this.#running.get(this.leader ?? 0);
    running?.process.run(() => void running.log?.transferLeadership());
  }

  /**
   * Disarms all failures, ends stalls, sleeps and interruptions of links, and starts nodes that do
   * not run. Returns once all nodes run and one serves.
   */
  async heal(): Promise<void> {
    this.#failures.clear();
    for (const process of this.#processes.values()) process.wake(this.#timers);
    for (const id of this.#silenced) this.#restoreLinks(id);
    let restartAt = 0;
    await this.until("all nodes run, and one serves", () => {
      if (this.now >= restartAt) {
        // Repeatedly, because a node may still end of an earlier failure.
        for (const id of this.ids) this.restart(id);
        restartAt = this.now + RESTART_MS;
      }
      return (
        this.#ending.size === 0 && this.ids.every((id) => this.#running.has(id)) && this.leader
      );
    });
  }

  /** Returns once some node serves. */
  async serves(): Promise<number> {
    return this.until("a node serves", () => this.leader);
  }

  /**
   * The whole state of each node as a text, after the same entry of the log. All texts must be
   * equal.
   */
  async states(): Promise<readonly string[]> {
    const running = [...this.#running.values()];
    const isLevel = (): boolean =>
      new Set(running.map(({ log }) => log?.status().appliedThrough)).size === 1;
    await this.until("all nodes have applied the same entries", isLevel);
    return Promise.all(
      running.map(({ driver, oracle, machines }) =>
        oracle === undefined ? viewText(driver) : snapshotText(envelope({ oracle, ...machines })),
      ),
    );
  }

  /** Sets a node's wall clock ahead, or back. It stays so when the node is started again. */
  turnClock(id: number, ms: number): void {
    this.#clocksOffMs[id - 1] = (this.#clocksOffMs[id - 1] ?? 0) + ms;
  }

  /** Returns after this much virtual time. */
  async pass(ms: number): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#timers.after(ms, resolve);
    });
  }

  /**
   * Calls `look` again and again until it finds something, and returns that.
   * @param what should happen, for the error
   * @throws Error after two minutes of virtual time
   */
  async until<T>(
    what: string,
    look: () => T | undefined | false | Promise<T | undefined | false>,
  ): Promise<T> {
    const endsAt = this.now + UNTIL_MS;
    for (;;) {
      const found = await look();
      if (found !== undefined && found !== false) return found;
      if (this.now > endsAt)
        throw new Error(
          `this did not happen in ${UNTIL_MS / 1_000} s: ${what}${this.faults.map((fault) => `\n${fault}`).join("")}`,
        );
      await this.pass(10);
    }
  }

  /** Ends all nodes and clients. */
  async end(): Promise<void> {
    this.#failures.clear();
    for (const client of this.#clients) await client.close();
    for (const id of this.ids) this.kill(id);
    this.#disarm();
  }

  async #open(id: number, process: VirtualProcess): Promise<void> {
    const disk = this.#disks.get(id) ?? new FaultyDisk();
    this.#disks.set(id, disk);
    disk.before = ({ name }) =>
      name === "datasync" ? this.pass(FLUSH_MS_MAX * this.#prng.next()) : undefined;
    const { driver, ...parts } =
      this.#options.keeps === "file"
        ? await openFile<Machines>(disk)
        : await this.#openLog(id, process, disk);
    const clock = (): number => WALL_MS + this.#timers.now() + (this.#clocksOffMs[id - 1] ?? 0);
    const serving = new Serving(
      resolveServerOptions({
        windowAheadMs: 400,
        failoverAdvanceMs: 100,
        ...this.#options.server,
        driver,
        clock,
      }),
      extendTimers(process.timers(this.#timers)),
    );
    serving.run().catch((error: unknown) => this.#onFault(id, process, error));
    process.onEnd(() => serving.stop());
    if (process.isOver) return;
    const all = [...tsoMethods(serving), ...claimMethods(serving)];
    const methods = new Map(all.map((method) => [method.path, method]));
    this.#running.set(id, { id, process, serving, driver, methods, ...parts });
  }

  async #openLog(
    id: number,
    process: VirtualProcess,
    disk: FaultyDisk,
  ): Promise<OpenNode<Machines>> {
    const node = await openLog<Machines>({
      ...{ id, disk, core: this.#options.core },
      peers: this.ids,
      machines: this.#options.machines?.() ?? ({} as Machines),
      transport: this.#network.transport(peerAddress(id)),
      timers: process.timers(this.#timers),
      random: createPrng(this.#prng.below(2 ** 32)),
    });
    node.log?.done.catch((error: unknown) => this.#onFault(id, process, error));
    // Its disk and its network are dead by then: this only ends its timers.
    process.onEnd(() => void node.log?.close().catch(() => undefined));
    return node;
  }

  /** Ends a node after an error, as its process would exit. */
  #onFault(id: number, process: VirtualProcess, error: unknown): void {
    if (process.isOver || this.#ending.has(process)) return;
    this.faults.push(
      `node ${id} ended at ${Math.round(this.now)} ms: ${error instanceof Error ? error.message : error}`,
    );
    this.#ending.add(process);
    // A process that closes still answers requests until it exits.
    this.#timers.after(EXIT_MS, () => this.#end(id, process, (disk) => disk.kill()));
  }

  #restoreLinks(id: number): void {
    if (!this.#silenced.delete(id)) return;
    for (const other of this.ids)
      if (other !== id && !this.#silenced.has(other))
        this.#network.restore(peerAddress(id), peerAddress(other), SILENT_MS);
  }

  #sleep(process: VirtualProcess, ms: number): void {
    process.sleep();
    this.#timers.after(ms, () => process.wake(this.#timers));
  }

  /** @param crash returns the disk as the next process finds it */
  #end(id: number, process: VirtualProcess, crash: (disk: FaultyDisk) => FaultyDisk): void {
    if (process.isOver) return;
    this.#running.delete(id);
    this.#processes.delete(id);
    this.#failures.disarm(process);
    this.#ending.delete(process);
    this.#network.kill(peerAddress(id));
    const disk = this.#disks.get(id);
    if (disk !== undefined) this.#disks.set(id, crash(disk));
    process.end();
  }

  #listeningAt(endpoint: string): ListeningNode | undefined {
    return [...this.#running.values()].find(({ id }) => endpointOf(id) === endpoint);
  }

  #processesAt(place: FailurePlace): readonly VirtualProcess[] {
    if (place === "client") return [this.#clientProcess];
    const leader = this.leader;
    const isAt = (id: number): boolean =>
      place === "leader" ? id === leader : place === "others" ? id !== leader : id === place;
    return [...this.#processes].flatMap(([id, process]) => (isAt(id) ? [process] : []));
  }
}

/** The snapshot of a state machine, in base64. */
async function snapshotText(machine: StateMachine): Promise<string> {
  const view = machine.capture();
  const chunks: string[] = [];
  for await (const chunk of view.chunks()) chunks.push(Buffer.from(chunk).toString("base64"));
  view.release();
  return chunks.join("\n");
}

function viewText(driver: ConsensusDriver): string {
  const { highWater, frontier, fence, clock } = driver.view();
  return [highWater, frontier, fence, clock].join(" ");
}
