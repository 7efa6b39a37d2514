/** Three pods with an archive each, their callers, and a consumer that keeps a copy. */
import assert from "node:assert/strict";
import { AppNode } from "../../../src/app/node/node.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createPrng, type Prng } from "../../../src/lib/base/prng.ts";
import type { DirectoryLock } from "../../../src/lib/disk/disk.ts";
import { DAY_MS } from "../../../src/lib/platform/format.ts";
import type { Machine } from "../../../src/machine/types.ts";
import { TestCluster } from "../../../src/testing/app/test-cluster.ts";
import { extendTimers } from "../../../src/testing/failover/idle-timers.ts";
import { DIRECTORY, SEGMENT_BYTES } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { spend } from "../client/app-wires.ts";
import { ARCHIVE } from "../disk/archives.ts";
import { proposeOrder } from "../hand-written-ledger.ts";
import type { Mark } from "./marks.ts";
import { type Event, type Grant, Model, toNextNumbers } from "./model.ts";
import { findHighest, type NextNumbers } from "./numbers.ts";
import {
  LEDGER,
  ORDERS,
  processor,
  type Release,
  SEQUENCE,
  TICKETS,
  toOptions,
} from "./releases.ts";

export const PODS = [1, 2, 3];
export const KEEP_MS = 150_000;
export const ERASE_MS = 4 * KEEP_MS;
const ARCHIVE_OPTION = { directory: ARCHIVE, keepDays: KEEP_MS / DAY_MS };
/** Few ticks and heartbeats make a virtual second cheap. */
export const CORE = {
  tickMs: 125,
  readTicks: 8,
  heartbeatTicks: 2,
  electionTicks: 9,
  checkQuorumTicks: 9,
  campaignTicks: 9,
  graceTicks: 9,
  // A node keeps its log for this long after sending a snapshot, and a jump in time has no ticks.
  snapshotTicks: 40,
};

type Cluster = TestCluster<Record<string, Machine>>;
type Node = ReturnType<Cluster["node"]>;

/** An archive's volume, and what nodes have reported about it since it was last damaged. */
export class Volume {
  disk = new FaultyDisk();
  readonly promisedTimes = new Set<number>();
  readonly promisedEvents = new Set<Event>();
  /** The numbers in the base backups. */
  backedUp: NextNumbers = new Map();
  /** The numbers of the reported grants. */
  granted: NextNumbers = new Map();

  get promisedNumbers(): NextNumbers {
    const puts = [...this.promisedEvents].filter(({ kind }) => kind === "put");
    return findHighest([this.backedUp, this.granted, toNextNumbers(puts)]);
  }

  promise(events: readonly Event[], grants: readonly Grant[]): void {
    for (const event of events) this.promisedEvents.add(event);
    const numbers = grants.map(({ key, next }) => new Map([[key, next]]));
    this.granted = findHighest([this.granted, ...numbers]);
  }

  /** Takes over the promises of a volume whose files were copied to this one. */
  inherit(source: Volume): void {
    for (const ms of source.promisedTimes) this.promisedTimes.add(ms);
    for (const event of source.promisedEvents) this.promisedEvents.add(event);
    this.backedUp = findHighest([this.backedUp, source.backedUp]);
    this.granted = findHighest([this.granted, source.granted]);
  }

  forgetPromises(): void {
    this.promisedTimes.clear();
    this.promisedEvents.clear();
    this.backedUp = new Map();
    this.granted = new Map();
  }

  /** Returns a copy of this volume, which must not be mounted. */
  snapshot(): Volume {
    const copy = new Volume();
    copy.disk = this.disk.powerCut("keeps");
    this.disk = this.disk.kill();
    copy.inherit(this);
    return copy;
  }

  /** Returns the disk as one process sees it. When that process ends, its locks are released. */
  mount(onEnd: (act: () => void) => void): FaultyDisk {
    const { disk } = this;
    const locks = new Set<DirectoryLock>();
    let isOver = false;
    onEnd(() => {
      isOver = true;
      for (const held of locks) void held.release().catch(() => undefined);
    });
    const lock = async (path: string): Promise<DirectoryLock> => {
      const held = await disk.lock(path);
      locks.add(held);
      if (isOver) await held.release();
      return { release: async () => (locks.delete(held) && !isOver ? held.release() : undefined) };
    };
    return new Proxy(disk, {
      get: (_, name) => {
        if (isOver) return () => Promise.reject(new Error("the process has ended"));
        return name === "lock" ? lock : Reflect.get(disk, name)?.bind(disk);
      },
    });
  }
}

export class Deployment {
  readonly cluster: Cluster;
  readonly prng: Prng;
  readonly model = new Model();
  /** The volume of each pod. Several pods can share one. */
  readonly volumes: Map<number, Volume>;
  /** The consumer's copy of the table `log` of machine `a`. */
  readonly copy = new Map<unknown, unknown>();
  /** The cursors of transfers that earlier actions have booked. */
  readonly oldTransfers: string[] = [];
  /** How often the faults that depend on a later write have fired. */
  readonly fired = { crashesAtWrite: 0, fullVolumes: 0 };
  readonly reached = new Set<Mark>();
  /** The keys of `getSeq`. */
  readonly ticketKeys = [TICKETS];
  release: Release;
  /** Whether a wrong time may have been stored permanently, so that a time may be refused. */
  hasWrongTimes = false;
  client: ReturnType<Cluster["connect"]>;
  readonly #consuming = new WeakSet<Node>();
  readonly #outsiders: Node[] = [];
  #nextId = 0;

  private constructor(
    cluster: Cluster,
    volumes: Map<number, Volume>,
    prng: Prng,
    release: Release,
  ) {
    this.release = release;
    this.cluster = cluster;
    this.volumes = volumes;
    this.prng = prng;
    this.client = cluster.connect({ deadlineMs: 60_000 });
  }

  static async start(
    seed: number,
    { erases, hasLedger }: { erases: boolean; hasLedger: boolean },
  ): Promise<Deployment> {
    const release = { version: 1, hasC: false, isBRetired: false, hasLedger };
    const prng = createPrng(seed);
    const volumes = new Map(PODS.map((id) => [id, new Volume()]));
    const cluster = await TestCluster.start({
      ...toOptions(release),
      seed,
      core: CORE,
      deadlineMs: 60_000,
      linkDelayMs: prng.pick([0, 4, 20]),
      foundersMayJoin: true,
      eraseWithinDays: erases ? ERASE_MS / DAY_MS : undefined,
      archive: (id, onEnd) => ({
        disk: volumes.get(id)?.mount(onEnd) ?? assert.fail(),
        options: ARCHIVE_OPTION,
      }),
    });
    processor.spend = (ms) => spend(cluster, ms);
    return new Deployment(cluster, volumes, prng, release);
  }

  get nowMs(): number {
    return this.cluster.date.getTime();
  }

  get runningPods(): readonly number[] {
    return PODS.filter((pod) => this.cluster.isRunning(pod));
  }

  listVolumes(pods: readonly number[] = PODS): readonly Volume[] {
    return [...new Set(pods.map((pod) => this.volumeOf(pod)))];
  }

  volumeOf(pod: number): Volume {
    return this.volumes.get(pod) ?? assert.fail(`there is no pod ${pod}`);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.prng.below(items.length)] ?? assert.fail("nothing to pick");
  }

  async findLeader(): Promise<Node> {
    return this.cluster.node(await this.cluster.serves());
  }

  /** Calls one or two machines concurrently, `times` times. Every call must succeed. */
  async call(times = 2): Promise<void> {
    const names = Object.keys(toOptions(this.release).expose);
    for (let count = 0; count < times; count++) {
      const machines = new Set([this.pick(names), this.pick(names)]);
      await Promise.all([...machines].map((machine) => this.put(machine)));
      await this.cluster.pass(this.prng.pick([3, 60, 300]));
    }
  }

  async put(machine: string, caller: { machines: unknown } = this.client): Promise<void> {
    const input = { id: this.#nextId++, bytes: this.prng.pick([10, 10, 900, 6_000]) };
    const calledMs = this.nowMs;
    const { floor } = this.model.numbers;
    const { number, timestamp, nowMs } = await Object(caller.machines)[machine].put(input);
    this.model.numbers.add(SEQUENCE, number, floor);
    const isMisdated = nowMs < calledMs || nowMs > this.nowMs;
    const times = { fromMs: isMisdated ? calledMs : nowMs, throughMs: this.nowMs, isMisdated };
    this.model.add({ kind: "put", id: input.id, machine, number, timestamp, ...times });
  }

  /** Takes numbers that no feed has: tickets of an old or a new key, and perhaps an order. */
  async takeNumbers(count: number): Promise<void> {
    const key = this.prng.chance(0.25) ? this.addTicketKey() : this.pick(this.ticketKeys);
    await this.takeTickets(count, key);
    if (this.prng.chance(0.5)) await this.order();
  }

  addTicketKey(): string {
    const key = `${TICKETS}/${2030 + this.ticketKeys.length}`;
    this.ticketKeys.push(key);
    return key;
  }

  /** Takes numbers with `getSeq`. No node may fail in the meantime. */
  async takeTickets(count: number, key = this.pick(this.ticketKeys)): Promise<void> {
    const { numbers } = this.model;
    const { floor } = numbers;
    // A leader can wait 5 s for the checks, and a refusal after a timeout has an unknown outcome.
    const client = this.cluster.client({ deadlineMs: 60_000, attemptTimeoutMs: 6_000 });
    const { start } = await client.getSeq(key, count).finally(() => client.close());
    for (let at = 0; at < count; at++) numbers.add(key, start + BigInt(at), floor);
    this.model.grants.push({ key, next: start + BigInt(count), throughMs: this.nowMs });
  }

  /** Places an order, if the release has the ledger. No node may fail in the meantime. */
  async order(): Promise<void> {
    if (!this.release.hasLedger) return;
    const { numbers } = this.model;
    const { floor } = numbers;
    const id = this.#nextId++;
    const fromMs = this.nowMs;
    const answer = await this.cluster.until("the ledger answers", async () =>
      proposeOrder(Object((await this.findLeader()).machines)[LEDGER], { id: `${id}`, cents: 1 }),
    );
    assert(answer.type !== "too-small");
    const number = BigInt(answer.number);
    numbers.add(ORDERS, number, floor);
    this.model.add({ kind: "order", machine: LEDGER, id, number, fromMs, throughMs: this.nowMs });
    this.model.grants.push({ key: ORDERS, next: number + 1n, throughMs: this.nowMs });
  }

  /** Records an event that took no number, and has just ended. */
  note(kind: Event["kind"], fromMs: number, id = 0): void {
    this.model.add({ kind, machine: "a", id, number: 0n, fromMs, throughMs: this.nowMs });
  }

  /** Replaces the client, whose sessions end with its cluster. */
  reconnect(): void {
    this.client = this.cluster.connect({ deadlineMs: 60_000 });
  }

  /** Kills a pod. Its volume loses unflushed writes, unless another pod is using it. */
  crash(pod: number): void {
    const volume = this.volumeOf(pod);
    const { disk } = volume;
    if (PODS.every((id) => id === pod || this.volumeOf(id) !== volume)) {
      volume.disk = this.prng.chance(0.3) ? disk.kill() : disk.powerCut(this.prng);
      volume.disk.capacityBytes = disk.capacityBytes;
    }
    this.cluster.kill(pod);
  }

  /** Kills a pod, gives it an empty data volume, and returns its previous one. */
  takeDisk(pod: number): FaultyDisk {
    return this.cluster.swapDisk(pod, new FaultyDisk()) ?? assert.fail("every pod has a disk");
  }

  async deploy(pod: number, release = this.release): Promise<void> {
    const { machines, ...options } = toOptions(release);
    await this.cluster.deploy(pod, machines, options);
  }

  /** Starts the stopped pods, and the consumer on each. */
  async heal(): Promise<void> {
    await this.cluster.heal();
    for (const node of PODS.map((id) => this.cluster.node(id))) {
      if (!this.#consuming.has(node)) this.#consume(node);
    }
  }

  /** Starts a single node that does not belong to production. */
  async startOutsider(disk: FaultyDisk, volume: Volume, { init = false } = {}): Promise<Node> {
    const { machines, retired } = toOptions(this.release);
    const node = await AppNode.inWorld(
      {
        directory: DIRECTORY,
        init,
        machines: machines(),
        retired,
        archive: ARCHIVE_OPTION,
        core: CORE,
        logger: silentLogger,
        oracle: { clock: () => this.nowMs },
      },
      {
        timers: extendTimers(this.cluster.timers),
        serverTimers: extendTimers(this.cluster.timers),
        random: createPrng(this.prng.below(2 ** 32)),
        storage: { disk, segmentBytes: SEGMENT_BYTES.log },
        archiveDisk: volume.disk,
      },
    );
    this.#outsiders.push(node);
    node.done.catch((error: unknown) => this.cluster.faults.push(`an outsider ended: ${error}`));
    return node;
  }

  /** Writes rows on an outsider, and takes more numbers than production will in the meantime. */
  async useOutsider(node: Node): Promise<void> {
    this.model.numbers.hasUnrecorded = true;
    const put = () => Object(node.machines).a.put({ id: this.#nextId++, bytes: 1 });
    await Promise.all(Array.from({ length: 10 }, put));
  }

  async end(): Promise<void> {
    for (const node of this.#outsiders) await node.close();
    await this.cluster.end();
  }

  #consume(node: Node): void {
    this.#consuming.add(node);
    node.consume(
      "a",
      "copy",
      ({ writes }) => {
        for (const write of writes) {
          if (write.table === "log" && write.type === "set") this.copy.set(write.key, write.row);
        }
      },
      {
        rebuild: async (scan) => {
          this.copy.clear();
          for await (const [key, row] of scan.entries("log")) this.copy.set(key, row);
        },
      },
    );
  }
}
