/** Real `PaxosNode`s in one process, with a network, disks and a clock that the test controls. */
import { decodeUtf8Strict, encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import type { LogFields, Logger } from "../../../src/lib/base/logger.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import type { RestoreSink, SnapshotView, StateMachine } from "../../../src/log.ts";
import { PaxosNode } from "../../../src/paxos/node/node.ts";
import type { PaxosNodeOptions } from "../../../src/paxos/node/options.ts";
import type { LogStorage } from "../../../src/paxos/storage/log-storage.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { MemoryNetwork } from "../../../src/paxos/transport/memory.ts";
import { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import { FaultyDisk, type PowerCut } from "../../../src/testing/faulty-disk.ts";

/** Records every command and returns how many there are. Throws on the command "throw". */
export class ListMachine implements StateMachine {
  readonly commands: string[] = [];

  apply(command: Uint8Array): Uint8Array {
    const text = decodeUtf8Strict(command) ?? "";
    if (text === "throw") throw new Error("the host's machine has a bug");
    this.commands.push(text);
    return encodeUtf8(String(this.commands.length));
  }

  /** One chunk for each command so far. */
  capture(): SnapshotView {
    const chunks = this.commands.map((command) => encodeUtf8(command));
    return { chunks: () => chunks, release: () => undefined };
  }

  stage(): RestoreSink {
    const commands: string[] = [];
    return {
      write: (chunk) => void commands.push(decodeUtf8Strict(chunk) ?? ""),
      finish: () => ({
        install: () => {
          this.commands.length = 0;
          this.commands.push(...commands);
        },
        discard: () => undefined,
      }),
      discard: () => undefined,
    };
  }
}

export interface LogLine extends LogFields {
  readonly node: number;
  readonly level: "debug" | "info" | "warn" | "error";
  readonly text: string;
}

export interface RunningNode {
  readonly node: PaxosNode;
  readonly machine: ListMachine;
  readonly storage: LogStorage;
}

/** Timers of a process that can be suspended. */
class SleepyTimers extends IdleTimers {
  #slept = 0;

  override now(): number {
    return super.now() + this.#slept;
  }

  sleep(ms: number): void {
    this.#slept += ms;
  }
}

export class NodeWorld {
  readonly timers = new SleepyTimers();
  readonly network: MemoryNetwork;
  readonly lines: LogLine[] = [];
  readonly ids: readonly NodeId[];
  readonly #disks = new Map<NodeId, FaultyDisk>();
  readonly #running = new Map<NodeId, RunningNode>();
  /** The errors with which nodes have stopped, unless the test expects them. */
  readonly #failures = new Map<PaxosNode, unknown>();
  readonly #mayFail = new WeakSet<PaxosNode>();

  /** @param delayMaxMs the longest time that a message takes */
  constructor(nodes = 3, delayMaxMs = 0) {
    this.network = new MemoryNetwork({ timers: this.timers, delayMaxMs });
    this.ids = Array.from({ length: nodes }, (_, index) => (index + 1) as NodeId);
  }

  get peers(): readonly { readonly id: number; readonly address: string }[] {
    return this.ids.map((id) => ({ id, address: addressOf(id) }));
  }

  disk(id: number): FaultyDisk {
    const disk = this.#disks.get(id as NodeId) ?? new FaultyDisk();
    this.#disks.set(id as NodeId, disk);
    return disk;
  }

  /** Replaces the disk of a node. */
  setDisk(id: number, disk: FaultyDisk): void {
    this.#disks.set(id as NodeId, disk);
  }

  isRunning(id: number): boolean {
    return this.#running.has(id as NodeId);
  }

  /** Call this when a node has stopped by itself, so that it can be started again. */
  forget(id: number): void {
    this.#running.delete(id as NodeId);
  }

  running(id: number): RunningNode {
    const running = this.#running.get(id as NodeId);
    if (running === undefined) throw new Error(`node ${id} is not running`);
    return running;
  }

  async startAll(): Promise<void> {
    for (const id of this.ids) await this.start(id);
  }

  /** Starts a node that joins the cluster. `place` selects its disk and its address. */
  join(place: number, options: Partial<PaxosNodeOptions>): Promise<RunningNode> {
    return this.#start(place, undefined, { peers: undefined, ...options });
  }

  start(id: number, options: Partial<PaxosNodeOptions> = {}): Promise<RunningNode> {
    return this.#start(id, id, options);
  }

  async #start(
    id: number,
    founder: number | undefined,
    options: Partial<PaxosNodeOptions>,
  ): Promise<RunningNode> {
    const machine = options.machine instanceof ListMachine ? options.machine : new ListMachine();
    const storage =
      options.storage ??
      (await openWal({
        directory: "/data",
        node: founder,
        join: options.join !== undefined,
        disk: this.disk(id),
        segmentBytes: 65_536,
      }));
    const node = await PaxosNode.start({
      storage,
      machine,
      peers: this.peers,
      init: options.init ?? (founder !== undefined && storage.founding.type === "unformed"),
      transport: this.network.transport(addressOf(id)),
      timers: this.timers,
      random: createPrng(id),
      logger: this.#logger(id),
      ...options,
    });
    node.done.catch((error: unknown) => {
      if (!this.#mayFail.has(node)) this.#failures.set(node, error);
    });
    const running = { node, machine, storage };
    this.#running.set(id as NodeId, running);
    return running;
  }

  /** Allows a node to stop with an error, which otherwise fails `end`. Returns its `done`. */
  expectFailure(node: PaxosNode): Promise<void> {
    this.#mayFail.add(node);
    this.#failures.delete(node);
    return node.done;
  }

  /** Cuts the power of a node. Its next start finds what the disk kept. */
  crash(id: number, cut: PowerCut = "drops"): void {
    const { node } = this.running(id);
    this.#mayFail.add(node);
    this.network.kill(addressOf(id));
    this.#disks.set(id as NodeId, this.disk(id).powerCut(cut));
    this.#running.delete(id as NodeId);
    // The node has already lost its network and disk, so closing it only cancels its timers.
    void node.close().catch(() => undefined);
  }

  /** Waits for a node that reports that it leads. */
  async leader(): Promise<RunningNode> {
    return this.until("a node leads", () =>
      [...this.#running.values()].find(({ node }) => node.status().epoch !== undefined),
    );
  }

  /** Proposes at the current leader until the command is applied. @returns its slot */
  async apply(text: string): Promise<number> {
    for (let attempt = 0; attempt < 100; attempt++) {
      const { node } = await this.leader();
      const outcome = await node.propose(encodeUtf8(text));
      if (outcome.type === "applied") return outcome.slot;
    }
    throw new Error(`"${text}" was not applied in 100 attempts`);
  }

  /** Waits until `look` returns a value, for at most two minutes of virtual time. */
  async until<T>(what: string, look: () => T | undefined | false): Promise<T> {
    const endsAt = this.timers.now() + 120_000;
    for (;;) {
      const found = look();
      if (found !== undefined && found !== false) return found;
      if (this.timers.now() > endsAt) {
        throw new Error(`waited two minutes in vain until ${what}; ${this.#report()}`);
      }
      await new Promise((resolve) => {
        this.timers.after(1, () => resolve(undefined));
      });
    }
  }

  async pass(ms: number): Promise<void> {
    const endsAt = this.timers.now() + ms;
    await this.until("time passes", () => this.timers.now() >= endsAt);
  }

  /** Closes all nodes, and fails if one has stopped unexpectedly. */
  async end(): Promise<void> {
    for (const { node } of this.#running.values()) await node.close();
    this.checkNodes();
  }

  /** @throws Error if a node has stopped with an error that the test does not expect */
  checkNodes(): void {
    const [failure] = this.#failures;
    if (failure === undefined) return;
    const [{ node }, cause] = failure;
    throw new Error(`node ${node} stopped unexpectedly: ${cause}`, { cause });
  }

  #report(): string {
    const nodes = [...this.#running.values()].map(({ node }) =>
      JSON.stringify(node.status(), (_, value) => (typeof value === "bigint" ? `${value}` : value)),
    );
    return `${nodes.join("\n")}\n${this.lines.map((line) => JSON.stringify(line, (_, value) => (typeof value === "bigint" ? `${value}` : value))).join("\n")}`;
  }

  #logger(node: number): Logger {
    const at = (level: LogLine["level"]) => (fields: LogFields, text: string) => {
      this.lines.push({ ...fields, node, level, text });
    };
    return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
  }
}

export function addressOf(id: number): string {
  return `node-${id}:7000`;
}
