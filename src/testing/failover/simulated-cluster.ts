/**
 * The processes, disks, network and virtual time of a cluster that runs in this process. Failures
 * can be injected at the failpoints of the real code.
 */

import { inspect, types } from "node:util";
import { CLIENT_OPTIONS, type ClientOptions } from "../../client/options.ts";
import { OracleClient } from "../../client/oracle-client.ts";
import type { ClientWorld } from "../../client/routing/retry.ts";
import { invalidOption, messageOf, OracleError } from "../../lib/base/errors.ts";
import type { FailpointName } from "../../lib/base/failpoint-sites.ts";
import { refuseUnknownOptions } from "../../lib/base/known-options.ts";
import { createPrng, type Prng } from "../../lib/base/prng.ts";
import { type Caller, TRUSTED_CALLER, type UnaryMethod } from "../../lib/grpc/core/service.ts";
import { DAY_MS } from "../../lib/platform/format.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { StateMachine } from "../../log.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import type { PaxosNode } from "../../paxos/node/node.ts";
import { MemoryNetwork } from "../../paxos/transport/memory.ts";
import type { OpenTransport } from "../../paxos/transport/transport.ts";
import type { Serving } from "../../server/requests/serving.ts";
import { createOracleMethods } from "../../server/rpc/oracle-methods.ts";
import type { ArmedFailures } from "../failpoints/arm.ts";
import { FailurePlan, parseFailures, type ScheduledFailure } from "../failpoints/schedule.ts";
import { FaultyDisk } from "../faulty-disk.ts";
import { describeMachineBug } from "../machine-bugs.ts";
import { ClientWire, type ListeningNode, toCaller } from "./client-wire.ts";
import { ProcessFailures } from "./failures.ts";
import { extendTimers, IdleTimers, WALL_MS } from "./idle-timers.ts";
import { endpointOf, peerAddress } from "./node.ts";
import { strictness } from "./strictness.ts";
import { armProcesses, VirtualProcess } from "./virtual-process.ts";

/** The options that all simulated clusters have. */
export interface SimulatedOptions {
  /** The seed for delays, elections and probabilistic failures. @defaultValue 0 */
  readonly seed?: number | undefined;
  /** The number of nodes, from 1 to 9. @defaultValue 3 */
  readonly nodes?: number | undefined;
  /** The date at which virtual time begins, from 1971 to 2999. @defaultValue 2027-01-15T08:00Z */
  readonly startDate?: Date | undefined;
  /** The clock offset of each node, in milliseconds. @defaultValue 0 */
  readonly clocksOffMs?: readonly number[] | undefined;
}

/** What a simulated process offers to the node that starts in it. */
export interface Surroundings {
  readonly disk: FaultyDisk;
  readonly founders: readonly number[];
  readonly isFirstStart: boolean;
  readonly transport: OpenTransport;
  readonly timers: PeerTimers;
  readonly createRandom: () => Prng;
  readonly clock: () => number;
  /** Ends the process after an error. */
  readonly onFault: (error: unknown) => void;
  readonly onEnd: (act: () => void) => void;
}

export interface StartedNode<Node> {
  readonly node: Node;
  readonly serving: Serving;
  readonly driver: ConsensusDriver;
  /** The log and the envelope that it drives. Both are undefined for a node with a file. */
  readonly log: PaxosNode | undefined;
  readonly machine: StateMachine | undefined;
  /** The methods that the node serves in addition to the oracle's. @internal */
  readonly ownMethods?: readonly UnaryMethod[];
}

/**
 * Where to inject a failure: on the node that is the leader when the failure is armed, on whichever
 * other node reaches the site first, in the clients, or on the node with the given ID.
 */
export type FailurePlace = "leader" | "others" | "client" | number;

/** The timeout of `until`, in virtual time. */
const UNTIL_MS = 120_000;
/**
 * Its timeout once a node has decided an entry differently from its leader. This leaves time for an
 * election, so that a test can provoke that stop and then recover from it.
 */
const UNTIL_AFTER_BUG_MS = 10_000;
/**
 * A flush usually takes longer than a message, so an entry may be decided before the leader has
 * flushed it.
 */
const FLUSH_MS_MAX = 10;
/** The interval between attempts to restart a node that keeps exiting. */
const RESTART_MS = 1_000;
/** The time between a fatal error and the exit of the node's process. */
const EXIT_MS = 5;
/**
 * How long existing connections stay silent after a network outage ends. By then, TCP's
 * retransmission timeout has doubled several times.
 */
const SILENT_MS = 60_000;
/** Stays below the clock jump that servers refuse, which is ten years. */
const SKIP_DAYS_MAX = 3_000;
const ABANDONED =
  "a simulated cluster was abandoned, because another one started before its end() was called. " +
  "Only one can run in a process at a time: end each cluster, and do not run such tests concurrently";

/**
 * Nodes, servers and clients that run in this process until `end()` is called. Virtual time
 * advances only while all of them are idle.
 */
export abstract class SimulatedCluster<Node> {
  /** The errors that caused nodes to exit. */
  readonly faults: string[] = [];
  /** The entries of `faults` that an injected failure explains. */
  readonly #injectedFaults = new Set<string>();
  #founders: readonly number[];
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
  /** The offset of each node's wall clock, in milliseconds. */
  readonly #clocksOffMs: number[];
  readonly #processes = new Map<number, VirtualProcess>();
  readonly #running = new Map<number, StartedNode<Node> & ListeningNode>();
  /** Nodes whose links are interrupted: see `silence`. */
  readonly #silenced = new Set<number>();
  /** Processes that have failed and are about to exit. */
  readonly #ending = new Set<VirtualProcess>();
  readonly #clients = new Set<{ close(): Promise<void> }>();
  readonly #disarm: () => void;
  readonly #startMs: number;
  readonly #flushDelayMs: number;
  #skippedMs = 0;
  #phase: "running" | "ended" | "abandoned" = "running";

  /** @internal */
  protected constructor({
    seed = 0,
    nodes = 3,
    clocksOffMs = [],
    linkDelayMs = 0,
    flushDelayMs = 0,
    startDate = new Date(WALL_MS),
  }: SimulatedOptions & {
    readonly linkDelayMs?: number | undefined;
    readonly flushDelayMs?: number | undefined;
  }) {
    if (!Number.isInteger(nodes) || nodes < 1 || nodes > 9) {
      throw invalidOption(`nodes is ${nodes}, but must be an integer from 1 to 9`);
    }
    const year = types.isDate(startDate) ? startDate.getUTCFullYear() : Number.NaN;
    if (!(year >= 1971 && year <= 2999)) {
      throw invalidOption(
        `startDate is ${inspect(startDate)}, but must be a Date from 1971 to 2999`,
      );
    }
    this.#flushDelayMs = flushDelayMs;
    this.#startMs = startDate.getTime();
    this.#founders = Array.from({ length: nodes }, (_, index) => index + 1);
    this.#clocksOffMs = [...clocksOffMs];
    this.#prng = createPrng(seed);
    this.#network = new MemoryNetwork({
      seed,
      timers: this.#timers,
      delayMaxMs: 2,
      addedDelayMs: linkDelayMs,
    });
    // This comes last, because it displaces any other cluster in this process.
    this.#disarm = armProcesses(this.#clientProcess, () => this.#abandon());
  }

  /** Starts one node in its simulated process. @internal */
  protected abstract open(id: number, surroundings: Surroundings): Promise<StartedNode<Node>>;

  /** Starts all nodes and waits until one is serving. @internal */
  protected async launch(): Promise<this> {
    try {
      for (const id of this.ids) this.restart(id);
      await this.serves();
      return this;
    } catch (error) {
      await this.#stop();
      throw error;
    }
  }

  /** @internal */
  protected get started(): ReadonlyMap<number, StartedNode<Node>> {
    return this.#running;
  }

  /** The IDs of all nodes that have been started, whether or not they are running. */
  get ids(): readonly number[] {
    return [...new Set([...this.#founders, ...this.#disks.keys()])];
  }

  /** The number of times that each failpoint was reached. */
  get reached(): Map<FailpointName, number> {
    return this.#failures.reached;
  }

  /** The number of failures injected at each failpoint. */
  get happened(): Map<FailpointName, number> {
    return this.#failures.happened;
  }

  /** The virtual time since the start, in milliseconds. */
  get now(): number {
    return this.#timers.now();
  }

  /** The virtual date. A node's wall clock, and so `tx.now`, differs by that node's offset. */
  get date(): Date {
    return new Date(this.#startMs + this.now);
  }

  /**
   * The ID of the serving node. If two nodes believe that they are serving, this is the one with
   * the higher epoch.
   */
  get leader(): number | undefined {
    const serving = [...this.#running].flatMap(
      ([
        id,
        {
          serving: { state },
        },
      ]) => (state.type === "serving" ? [{ id, epoch: state.epoch }] : []),
    );
    return serving.sort((a, b) => (a.epoch < b.epoch ? 1 : -1))[0]?.id;
  }

  /** @throws TypeError if the node is not running */
  node(id: number): Node {
    this.#checkNotAbandoned();
    const running = this.#running.get(id);
    if (running !== undefined) return running.node;
    const bug = describeMachineBug(this.faults.filter((fault) => fault.startsWith(`node ${id} `)));
    throw new TypeError(`node ${id} is not running${bug === undefined ? "" : `: ${bug}`}`);
  }

  isRunning(id: number): boolean {
    return this.#running.has(id);
  }

  /** Returns the paths of the gRPC methods that a node serves. @internal */
  listMethods(id: number): readonly string[] {
    return [...(this.#running.get(id)?.methods.keys() ?? [])];
  }

  /**
   * Connects a client to the nodes `ids`. It supports every call, and its deadlines are in virtual
   * time. To number rows, give it a table in memory, because virtual time does not wait for a
   * database, and take each row's `createdAt` from `date`.
   */
  client(options: ClientOptions = {}, ids: readonly number[] = this.ids): OracleClient {
    return this.#connect(options, ids, this.#timers);
  }

  /** Connects a client in a separate process, which `sleep` suspends. @internal */
  suspendableClient(options: ClientOptions = {}): {
    readonly client: OracleClient;
    readonly sleep: (ms: number) => void;
  } {
    const process = new VirtualProcess((site) => this.#clientProcess.visit(site));
    const client = this.#connect(options, this.ids, process.timers(this.#timers));
    return { client, sleep: (ms) => this.#sleep(process, ms) };
  }

  /**
   * Arms failures, given as a list or as a string in the syntax of `parseFailures`. At a site whose
   * code cannot wait, a delay suspends the entire node.
   * @returns live counts for this call and place only. Assert on `happened`, because a site that is
   * never reached causes no error.
   * @throws OracleError TSO_INVALID_ARGUMENT
   */
  arm(
    place: FailurePlace,
    failures: readonly ScheduledFailure[] | string,
  ): Pick<ArmedFailures, "reached" | "happened"> & void;
  // The result is also a `void`, so that a caller's `(): void => cluster.arm(...)` compiles.
  arm(place: FailurePlace, failures: readonly ScheduledFailure[] | string): object {
    const listed = typeof failures === "string" ? parseFailures(failures) : failures;
    const plan = new FailurePlan(listed, this.#prng.below(2 ** 32));
    for (const process of this.#processesAt(place)) this.#failures.arm(process, plan);
    return { reached: plan.reached, happened: plan.happened };
  }

  /** Releases all stalls. */
  release(): void {
    this.#failures.release();
  }

  /**
   * Kills the node's process or cuts its power, depending on the seed. A power cut loses some or
   * all unflushed data.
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

  /** Suspends a node for `ms` milliseconds, as if its virtual machine were paused. */
  sleep(id: number, ms: number): void {
    const process = this.#processes.get(id);
    if (process !== undefined) this.#sleep(process, ms);
  }

  /**
   * Silently drops all traffic between a node and its peers for `ms` milliseconds. Existing
   * connections stay silent for another minute.
   */
  silence(id: number, ms: number): void {
    if (!this.#processes.has(id)) return;
    for (const other of this.ids) {
      if (other !== id) this.#network.hold(peerAddress(id), peerAddress(other), true);
    }
    this.#silenced.add(id);
    this.#timers.after(ms, () => this.#restoreLinks(id));
  }

  /** Holds all traffic between two nodes, until the returned function is called. @internal */
  cutLink(id: number, other: number): () => void {
    this.#network.hold(peerAddress(id), peerAddress(other), true);
    return () => this.#network.hold(peerAddress(id), peerAddress(other), false);
  }

  /** Sets the size of a node's disk, until the node ends. @internal */
  resizeDisk(id: number, bytes: number): void {
    const disk = this.#disks.get(id);
    if (disk !== undefined) disk.capacityBytes = bytes;
  }

  /**
   * Kills all nodes, and gives node 1 the disk of a new cluster. The others lose their data, and
   * join that cluster when they are restarted.
   * @internal
   */
  replaceDisks(restored: FaultyDisk): void {
    for (const id of this.ids) this.swapDisk(id, id === 1 ? restored : new FaultyDisk());
    this.#founders = [1];
  }

  /** Kills a node, gives it another disk, and returns its previous one. @internal */
  swapDisk(id: number, disk: FaultyDisk): FaultyDisk | undefined {
    this.kill(id);
    const previous = this.#disks.get(id);
    this.#disks.set(id, disk);
    return previous;
  }

  /** Returns a node's disk, which is valid until the node ends. @internal */
  diskOf(id: number): FaultyDisk {
    const disk = this.#disks.get(id) ?? new FaultyDisk();
    this.#disks.set(id, disk);
    return disk;
  }

  /** Creates a peer port on the simulated network. @internal */
  protected createTransport(address: string): OpenTransport {
    return this.#network.transport(address);
  }

  /** The timers of virtual time, for code outside the nodes. @internal */
  get timers(): PeerTimers {
    return this.#timers;
  }

  /** Starts a node from the contents of its disk, unless it is already running. */
  restart(id: number): void {
    if (this.#phase !== "running" || this.#processes.has(id)) return;
    const process = new VirtualProcess((...visit) => this.#failures.visit(...visit));
    this.#processes.set(id, process);
    process.run(() => {
      this.#open(id, process).catch((error: unknown) => this.#onFault(id, process, error));
    });
  }

  /**
   * Starts a leadership transfer, as a leader does during a graceful shutdown. Does not wait for
   * the result.
   */
  handOver(): void {
    const running = this.#running.get(this.leader ?? 0);
    running?.process.run(() => void running.log?.transferLeadership());
  }

  /**
   * Disarms all failures, releases stalls, resumes suspended nodes, restores links and restarts
   * stopped nodes. Resolves once all nodes are running and one is serving.
   */
  async heal(): Promise<void> {
    this.#failures.clear();
    for (const process of this.#processes.values()) process.wake(this.#timers);
    for (const id of this.#silenced) this.#restoreLinks(id);
    let restartAt = 0;
    await this.until("all nodes are running and one is serving", () => {
      if (this.now >= restartAt) {
        // This is repeated because a node may still exit after an earlier failure.
        for (const id of this.ids) this.restart(id);
        restartAt = this.now + RESTART_MS;
      }
      return (
        this.#ending.size === 0 && this.ids.every((id) => this.#running.has(id)) && this.leader
      );
    });
  }

  /** Waits until a node is serving, and returns its ID. */
  async serves(): Promise<number> {
    return this.until("a node is serving", () => this.leader);
  }

  /**
   * Returns each node's full state as a string, once all have applied the same entries. The strings
   * must be equal.
   */
  async states(): Promise<readonly string[]> {
    const running = [...this.started.values()];
    const isLevel = (): boolean =>
      new Set(running.map(({ log }) => log?.status().appliedThrough)).size === 1;
    await this.until("all nodes have applied the same entries", isLevel);
    return Promise.all(
      running.map(({ driver, machine }) =>
        machine === undefined ? formatView(driver) : formatSnapshot(machine),
      ),
    );
  }

  /** Moves a node's wall clock forwards or backwards. The offset survives restarts. */
  turnClock(id: number, ms: number): void {
    this.#clocksOffMs[id - 1] = (this.#clocksOffMs[id - 1] ?? 0) + ms;
  }

  /**
   * Jumps `ms` milliseconds ahead without simulating them, as if all nodes and clients had been
   * suspended. Leases and the deadlines of calls in flight expire.
   * @throws OracleError TSO_INVALID_ARGUMENT unless `ms` is from 0 to 3,000 days
   */
  async skip(ms: number): Promise<void> {
    if (!Number.isFinite(ms) || ms < 0 || ms > SKIP_DAYS_MAX * DAY_MS) {
      throw new OracleError(
        "TSO_INVALID_ARGUMENT",
        `ms is ${inspect(ms)}, but must be from 0 to ${SKIP_DAYS_MAX * DAY_MS} (${SKIP_DAYS_MAX} days)`,
      );
    }
    this.#skippedMs += ms;
    this.#timers.skip(ms);
    await this.pass(0);
    // A timestamp stores the new time, so that several skips do not add up to one clock jump.
    const client = this.#connect({}, this.ids, this.#timers, () => TRUSTED_CALLER);
    await client.getTs().catch((error: unknown) => {
      // A test may also skip time while the cluster has no majority.
      if (!(error instanceof OracleError)) throw error;
    });
    await client.close();
    this.#clients.delete(client);
  }

  /** Waits for `ms` milliseconds of virtual time, and simulates every heartbeat in them. */
  async pass(ms: number): Promise<void> {
    this.#checkNotAbandoned();
    await new Promise<void>((resolve) => {
      this.#timers.after(ms, resolve);
    });
  }

  /**
   * Polls `look` until it returns something other than `undefined` or `false`, and returns that
   * value.
   * @param what describes the condition in the error message
   * @throws Error after two minutes of virtual time, not counting skipped time, or after ten seconds
   * if `faults` shows that a machine has decided a compound entry differently on two nodes
   */
  async until<T>(
    what: string,
    look: () => T | undefined | false | Promise<T | undefined | false>,
  ): Promise<T> {
    const beganAt = this.now - this.#skippedMs;
    for (;;) {
      const found = await look();
      if (found !== undefined && found !== false) return found;
      const waitedMs = this.now - this.#skippedMs - beganAt;
      const bug = waitedMs > UNTIL_AFTER_BUG_MS ? describeMachineBug(this.faults) : undefined;
      if (bug !== undefined) throw new Error(bug);
      if (waitedMs > UNTIL_MS) {
        throw new Error(
          `timed out after ${UNTIL_MS / 1_000} s waiting until: ${what}${this.faults.map((fault) => `\n${fault}`).join("")}`,
        );
      }
      await this.pass(10);
    }
  }

  /** Empties `faults`, and returns those that no injected failure explains. @internal */
  takeUnexpectedFaults(): readonly string[] {
    return this.faults.splice(0).filter((fault) => !this.#injectedFaults.has(fault));
  }

  /**
   * Stops all nodes and clients.
   * @throws Error if `faults` shows that a machine has decided a compound entry differently on two
   * nodes. A test that expects this must empty `faults`.
   */
  async end(): Promise<void> {
    if (this.#phase === "abandoned") return;
    await this.#stop();
    const bug = describeMachineBug(this.faults);
    if (bug !== undefined) throw new Error(bug);
    const unexpected = strictness.failsOnExit ? this.takeUnexpectedFaults() : [];
    if (unexpected.length > 0) {
      throw new Error(
        `nodes exited unexpectedly. A test that expects this must remove these entries from faults:\n${unexpected.join("\n")}`,
      );
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end();
  }

  async #stop(): Promise<void> {
    if (this.#phase === "abandoned") return;
    this.#phase = "ended";
    this.#failures.clear();
    for (const client of this.#clients) await client.close();
    for (const id of this.ids) this.kill(id);
    this.#disarm();
  }

  /**
   * Leaves pending calls unsettled. Rejecting them would resume a test that has timed out, whose
   * errors and clean-up would then affect the test that is running.
   */
  #abandon(): void {
    if (this.#phase === "ended") return;
    this.#phase = "abandoned";
    this.#timers.freeze();
    process.emitWarning(ABANDONED, { code: "TSO_CLUSTER_ABANDONED" });
  }

  #checkNotAbandoned(): void {
    if (this.#phase === "abandoned") throw new OracleError("TSO_CLOSED", ABANDONED);
  }

  #connect(
    options: ClientOptions,
    ids: readonly number[],
    timers: PeerTimers,
    findCaller = () => toCaller(options.token),
  ): OracleClient {
    refuseUnknownOptions("client", options, CLIENT_OPTIONS);
    const allowed = { ...options, allowTokensWithoutTls: true };
    const create = (world: ClientWorld) =>
      OracleClient.inWorld(ids.map(endpointOf), allowed, world);
    return this.addClient(create, findCaller, timers);
  }

  /** Creates a client on the simulated network, which `end()` closes. @internal */
  protected addClient<Client extends { close(): Promise<void> }>(
    create: (world: ClientWorld) => Client,
    findCaller: () => Caller,
    timers: PeerTimers = this.#timers,
  ): Client {
    this.#checkNotAbandoned();
    const wire = new ClientWire({
      timers,
      at: (endpoint) => this.#listeningAt(endpoint),
      delayMs: () => 0.1 + this.#prng.next(),
      findCaller,
    });
    const world = {
      transport: wire,
      timers: extendTimers(timers),
      random: () => this.#prng.next(),
    };
    const client = create(world);
    this.#clients.add(client);
    return client;
  }

  async #open(id: number, process: VirtualProcess): Promise<void> {
    const isFirstStart = !this.#disks.has(id);
    const disk = this.diskOf(id);
    disk.before = ({ name }) =>
      name === "datasync"
        ? this.pass(this.#flushDelayMs + FLUSH_MS_MAX * this.#prng.next())
        : undefined;
    const started = await this.open(id, {
      disk,
      founders: this.#founders,
      isFirstStart,
      transport: this.createTransport(peerAddress(id)),
      timers: process.timers(this.#timers),
      createRandom: () => createPrng(this.#prng.below(2 ** 32)),
      clock: () => this.#startMs + this.now + (this.#clocksOffMs[id - 1] ?? 0),
      onFault: (error) => this.#onFault(id, process, error),
      onEnd: (act) => process.onEnd(act),
    });
    if (process.isOver) return;
    const all = [...createOracleMethods(started.serving), ...(started.ownMethods ?? [])];
    const methods = new Map(all.map((method) => [method.path, method]));
    this.#running.set(id, { ...started, process, methods });
  }

  /** Stops a node after an error, as if its process had exited. */
  #onFault(id: number, process: VirtualProcess, error: unknown): void {
    if (process.isOver || this.#ending.has(process)) return;
    const fault = `node ${id} ended at ${Math.round(this.now)} ms: ${messageOf(error)}`;
    this.faults.push(fault);
    if (this.#failures.explains(process, error)) this.#injectedFaults.add(fault);
    this.#ending.add(process);
    // A process that is shutting down still answers requests until it exits.
    this.#timers.after(EXIT_MS, () => this.#end(id, process, (disk) => disk.kill()));
    if (describeMachineBug([fault]) !== undefined) {
      this.#timers.after(UNTIL_AFTER_BUG_MS, () => this.#killIfStuck());
    }
  }

  /**
   * A leader whose followers have stopped never settles its proposals, so a test that awaits one
   * would hang instead of reporting the bug in its machine.
   */
  #killIfStuck(): void {
    if (this.leader !== undefined || describeMachineBug(this.faults) === undefined) return;
    for (const id of this.ids) this.kill(id);
  }

  #restoreLinks(id: number): void {
    if (!this.#silenced.delete(id)) return;
    for (const other of this.ids) {
      if (other !== id && !this.#silenced.has(other)) {
        this.#network.restore(peerAddress(id), peerAddress(other), SILENT_MS);
      }
    }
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
    return [...this.#running].find(([id]) => endpointOf(id) === endpoint)?.[1];
  }

  #processesAt(place: FailurePlace): readonly VirtualProcess[] {
    if (place === "client") return [this.#clientProcess];
    const leader = this.leader;
    const isAt = (id: number): boolean => {
      if (place === "leader") return id === leader;
      return place === "others" ? id !== leader : id === place;
    };
    return [...this.#processes].flatMap(([id, process]) => (isAt(id) ? [process] : []));
  }
}

/** The snapshot of a state machine, in base64. */
async function formatSnapshot(machine: StateMachine): Promise<string> {
  const view = machine.capture();
  const chunks: string[] = [];
  for await (const chunk of view.chunks()) chunks.push(Buffer.from(chunk).toString("base64"));
  view.release();
  return chunks.join("\n");
}

function formatView(driver: ConsensusDriver): string {
  const { highWater, frontier, fence, clock } = driver.view();
  return [highWater, frontier, fence, clock].join(" ");
}
