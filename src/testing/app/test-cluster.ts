/** A simulated cluster of the nodes that `startNode` runs. */
import type { NodeArchiveOptions } from "../../app/archive/keeper.ts";
import { AppNode } from "../../app/node.ts";
import type { Machines, NodeOptions } from "../../app/options.ts";
import { silentLogger } from "../../base/logger.ts";
import type { ReplacingDisk } from "../../disk/disk.ts";
import { envelope } from "../../envelope/envelope.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import { extendTimers } from "../failover/idle-timers.ts";
import { CORE, DIRECTORY, peerAddress, SEGMENT_BYTES, SHORT_WINDOWS } from "../failover/node.ts";
import {
  SimulatedCluster,
  type SimulatedOptions,
  type StartedNode,
  type Surroundings,
} from "../failover/simulated-cluster.ts";

/** A release's machines. Pass a function if one is hand-written, because each start needs a new instance. */
export type TestRelease<M extends Machines> = M | (() => M);

/** The options of {@link TestCluster.start}. */
export interface TestClusterOptions<M extends Machines>
  extends SimulatedOptions,
    Pick<NodeOptions, "deadlineMs" | "logger" | "maxStateBytes" | "replication" | "retired"> {
  readonly machines: TestRelease<M>;
  /** @defaultValue an election timeout of one second, and `snapshotEntries: 200` */
  readonly core?: NodeOptions["core"];
  /** The size at which a round is cut into parts. @internal */
  readonly partBytes?: number | undefined;
  /** Makes every disk count as nearly full. @internal */
  readonly isDiskLow?: boolean | undefined;
  /** Returns the option `archive` and its disk, at each start of a node. @internal */
  readonly archive?: (id: number) => { options?: NodeArchiveOptions; disk: ReplacingDisk };
}

const LOW_DISK_BYTES = 2 ** 40;

/**
 * Application nodes that run in this process, on simulated disks and a simulated network, until
 * `end()` is called. Virtual time advances only while all of them are idle. The same seed and the
 * same calls produce the same run.
 */
export class TestCluster<M extends Machines> extends SimulatedCluster<AppNode<M>> {
  readonly #options: TestClusterOptions<M>;
  readonly #releases = new Map<number, TestRelease<Machines>>();
  readonly #retired = new Map<number, NodeOptions["retired"]>();
  readonly #replications = new Map<number, Pick<NodeOptions, "replication">>();

  private constructor(options: TestClusterOptions<M>) {
    super(options);
    this.#options = options;
  }

  /**
   * Starts a cluster and waits until all nodes are running and one is serving. Only one simulated
   * cluster can run in a process at a time, so this abandons one that has not ended.
   * @throws OracleError TSO_INVALID_OPTION, or an Error with the nodes' failures
   */
  static async start<M extends Machines>(options: TestClusterOptions<M>): Promise<TestCluster<M>> {
    warnOfUnknownOptions("TestCluster.start", options, {
      machines: true,
      retired: true,
      seed: true,
      nodes: true,
      startDate: true,
      clocksOffMs: true,
      core: true,
      deadlineMs: true,
      logger: true,
      maxStateBytes: true,
      replication: true,
      partBytes: true,
      isDiskLow: true,
      archive: true,
    });
    const cluster = await new TestCluster(options).launch();
    await cluster.heal();
    return cluster;
  }

  /**
   * Drops all traffic between a node and the others for `ms` milliseconds. The node keeps running
   * and accepting calls.
   */
  partition(id: number, ms: number): void {
    this.silence(id, ms);
  }

  /**
   * Kills a node and restarts it with another release, which it keeps for later restarts.
   * @param options `retired` lists the retired machines of that release, by default none
   * @returns the restarted node, with the types of that release
   */
  async deploy<Next extends Machines>(
    id: number,
    machines: TestRelease<Next>,
    options: Pick<NodeOptions, "retired"> = {},
  ): Promise<AppNode<Next>> {
    this.#retired.set(id, options.retired ?? []);
    this.#releases.set(id, machines);
    this.kill(id);
    return (await this.#startAndWait(id)) as AppNode as AppNode<Next>;
  }

  /**
   * Starts one more node, which joins as a learner. Use `node(leader).log.changeMembers` to promote
   * it.
   * @param machines its release, by default the one that the cluster started with
   * @param options `retired` defaults to the list that the cluster started with
   * @returns the ID of the node in this cluster
   */
  async join(
    machines: TestRelease<Machines> = this.#options.machines,
    options: Pick<NodeOptions, "retired"> = {},
  ): Promise<number> {
    const id = this.ids.length + 1;
    this.#retired.set(id, options.retired);
    this.#releases.set(id, machines);
    await this.#startAndWait(id);
    return id;
  }

  /** Changes the option for the later starts of one node. @internal */
  setReplication(id: number, replication: NodeOptions["replication"]): void {
    this.#replications.set(id, { replication });
  }

  /** @internal */
  protected async open(id: number, surroundings: Surroundings): Promise<StartedNode<AppNode<M>>> {
    const { disk, founders, transport, timers, createRandom, clock, onFault, onEnd } = surroundings;
    const { core, deadlineMs, partBytes, isDiskLow, logger = silentLogger } = this.#options;
    const { replication } = this.#replications.get(id) ?? this.#options;
    if (isDiskLow) disk.capacityBytes = LOW_DISK_BYTES;
    const release = this.#releases.get(id) ?? this.#options.machines;
    const archive = this.#options.archive?.(id);
    const peers = founders.map((each) => ({ id: each, address: peerAddress(each) }));
    const join = { through: founders.map(peerAddress), address: peerAddress(id) };
    const node = await AppNode.inWorld(
      {
        ...(founders.includes(id) ? { id, peers, init: true } : { join }),
        ...{ directory: DIRECTORY, deadlineMs, logger, replication },
        machines: (typeof release === "function" ? release() : release) as M,
        retired: this.#retired.get(id) ?? this.#options.retired,
        maxStateBytes: this.#options.maxStateBytes,
        archive: archive?.options,
        core: { ...CORE, ...core },
        oracle: { ...SHORT_WINDOWS, clock },
      },
      {
        // A killed node never finishes closing, and its transport would keep reconnecting.
        transport: async (...parameters) => {
          const opened = await transport(...parameters);
          onEnd(() => void opened.close());
          return opened;
        },
        timers: extendTimers(timers),
        random: createRandom(),
        storage: { disk, segmentBytes: SEGMENT_BYTES.log },
        archiveDisk: archive?.disk ?? disk,
        partBytes,
        diskRoom: { lowBytes: isDiskLow ? 2 * LOW_DISK_BYTES : 0, noneBytes: 0 },
      },
    );
    node.done.catch(onFault);
    onEnd(() => node.abort(new Error(`node ${id} was killed`)));
    const { log, driver, server, oracle, machines, retired } = node.parts;
    return {
      node,
      log,
      driver,
      serving: server.serving,
      machine: envelope({ oracle, ...machines, ...retired }),
    };
  }

  async #startAndWait(id: number): Promise<AppNode<M>> {
    this.restart(id);
    return this.until(`node ${id} is running`, () => this.isRunning(id) && this.node(id));
  }
}
