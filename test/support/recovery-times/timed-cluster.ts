/** A `NodeWorld` on a `LaneNetwork`, with the default timeouts and a caller that times commands. */
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { handOver } from "../../../src/paxos/node/hand-over.ts";
import type { PaxosNode } from "../../../src/paxos/node/node.ts";
import { MemoryVolume, openMemory } from "../../../src/paxos/storage/memory.ts";
import { BlobMachine } from "../paxos/blob-machine.ts";
import { LaneNetwork } from "../paxos/lane-network.ts";
import { NodeWorld } from "../paxos/node-world.ts";
import { SharedLinks } from "../paxos/shared-links.ts";

export const KIB = 1_024;
export const MIB = 1_024 * KIB;
export const COMMAND_EVERY_MS = 250;
/** The time that `serve paxos` and `startNode` allow for a handover when they stop. */
const HAND_OVER_MS = 5_000;

export interface ClusterShape {
  readonly voters: number;
  /** The size of the machine's state. If it is set, the nodes also compact their logs early. */
  readonly snapshotMib?: number;
}

export class TimedCluster {
  readonly world: NodeWorld;
  readonly links: SharedLinks;
  /** The time that each node takes to write to its log, if that is not 1 ms. */
  readonly writeMs = new Map<number, number>();
  /** The errors with which nodes have stopped. */
  readonly failures: unknown[] = [];
  readonly #volumes = new Map<number, MemoryVolume>();
  readonly #network: LaneNetwork;
  readonly #shape: ClusterShape;
  readonly #random: ReturnType<typeof createPrng>;
  #ids: readonly number[] = [];

  constructor(shape: ClusterShape, seed: number) {
    this.world = new NodeWorld(shape.voters);
    this.links = new SharedLinks(this.world.timers);
    this.#network = new LaneNetwork(this.world.timers, this.links);
    this.#shape = shape;
    this.#random = createPrng(seed);
  }

  /** All voters, beginning with the first leader. */
  get ids(): readonly number[] {
    return this.#ids;
  }

  get runningNodes(): readonly PaxosNode[] {
    const { world } = this;
    return world.ids.filter((id) => world.isRunning(id)).map((id) => world.running(id).node);
  }

  /** Starts all nodes, and returns when they serve, at a random time between two heartbeats. */
  async form(): Promise<void> {
    for (const id of this.world.ids) await this.start(id);
    await this.wait(4_000 + this.#random.below(1_000));
    const leader = this.#findNewestLeader();
    const outcome = await leader?.propose(encodeUtf8(`fill ${this.#shape.snapshotMib ?? 0}`));
    if (leader === undefined || outcome?.type !== "applied") {
      throw new Error("a healthy cluster did not serve within 4 s of its start");
    }
    this.#ids = [leader.node, ...this.world.ids.filter((id) => id !== leader.node)];
  }

  async start(id: number): Promise<void> {
    // A `FaultyDisk` copies a file at every flush, which is too slow for logs of this size.
    const volume = this.#volumes.get(id) ?? new MemoryVolume();
    this.#volumes.set(id, volume);
    const storage = await openMemory({ volume, node: id });
    const write = storage.write.bind(storage);
    storage.write = (batch) => this.wait(this.writeMs.get(id) ?? 1).then(() => write(batch));
    const { node } = await this.world.start(id, {
      storage,
      machine: new BlobMachine(1),
      transport: this.#network.transport(id),
      random: this.#random,
      core: this.#shape.snapshotMib === undefined ? {} : { snapshotBytes: MIB },
    });
    node.done.catch((error: unknown) => this.failures.push(error));
  }

  /** Stops a node without notice to its peers. Its writes in flight still complete. */
  async kill(id: number): Promise<void> {
    const { node } = this.world.running(id);
    this.#network.kill(id);
    this.world.forget(id);
    await node.close();
  }

  /** Stops a node as SIGTERM does, so a leader first tries to hand over. */
  async stop(id: number): Promise<void> {
    const { node } = this.world.running(id);
    await Promise.race([handOver(node, silentLogger), this.wait(HAND_OVER_MS)]);
    this.world.forget(id);
    await node.close();
    this.#network.kill(id);
  }

  /** @returns whether the newest leader applied the command */
  async propose(bytes: number): Promise<boolean> {
    const outcome = await this.#findNewestLeader()?.propose(new Uint8Array(bytes));
    return outcome?.type === "applied";
  }

  /**
   * Sends small commands at a fixed rate, for `limitMs` or until `isDone`.
   * @returns the latency of each command in ms, which is infinite until the command is applied
   */
  async drive(
    limitMs: number,
    isDone: (latencies: readonly number[]) => boolean = () => false,
  ): Promise<readonly number[]> {
    const { timers } = this.world;
    const latencies: number[] = [];
    while (latencies.length * COMMAND_EVERY_MS < limitMs && !isDone(latencies)) {
      const index = latencies.length;
      const sentAt = timers.now();
      latencies.push(Number.POSITIVE_INFINITY);
      void this.propose(8).then((isApplied) => {
        if (isApplied) latencies[index] = timers.now() - sentAt;
      });
      await this.wait(COMMAND_EVERY_MS);
    }
    return latencies;
  }

  wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.world.timers.after(ms, resolve));
  }

  #findNewestLeader(): PaxosNode | undefined {
    const roundOf = (node: PaxosNode): number => Number.parseInt(node.status().ballot ?? "0", 10);
    const leaders = this.runningNodes.filter((node) => node.status().role === "leader");
    return leaders.sort((a, b) => roundOf(b) - roundOf(a))[0];
  }
}
