/**
 * Runs nodes, their disks and the network between them in virtual time. The cluster executes the
 * actions of each turn and schedules the resulting events. Observers check the nodes.
 */
import type { NodeId } from "../../lib/base/ids.ts";
import { createPrng, type Prng } from "../../lib/base/prng.ts";
import type { Leadership } from "../../log.ts";
import type { Configuration } from "../../paxos/core/model/configuration.ts";
import type { DiskRoom } from "../../paxos/core/model/effects.ts";
import { messageCodec } from "../../paxos/core/model/message-codec.ts";
import type { PaxosMessage } from "../../paxos/core/model/messages.ts";
import { type CoreOptions, resolveCoreOptions } from "../../paxos/core/model/options.ts";
import { type Genesis, genesisOf } from "../../paxos/forming/genesis.ts";
import { laneOf } from "../../paxos/transport/transport.ts";
import type { Actions, Answered, Settled, TurnInput } from "../../paxos/turn/actions.ts";
import { SimulatedDisk } from "./disk.ts";
import { type ClusterEvent, EventQueue, type NodeEvent } from "./events.ts";
import { StalledLanes } from "./lanes.ts";
import { type Arrivals, Network, type NetworkSettings } from "./network.ts";
import type { ClusterObserver } from "./observed.ts";
import { SimulatedProcess, type StartingProcess } from "./process.ts";
import type { CatchUpTraffic } from "./safety/traffic.ts";
import { type ClusterSettings, diskOf } from "./settings.ts";
import type { RestorableMachine, SnapshotStep } from "./snapshots.ts";
import { TraceHash } from "./trace/hash.ts";
import type { MessageFate, TraceListener } from "./trace/trace.ts";
import { Tracer } from "./trace/tracer.ts";

export interface SimulatedNode {
  readonly id: NodeId;
  /** The node's index in `Cluster.nodes`. */
  readonly index: number;
  readonly disk: SimulatedDisk;
  readonly tickUs: number;
  /** Undefined while the node is down. */
  process: SimulatedProcess | undefined;
  /** Whether the node was removed from the cluster and shut down. */
  isRetired: boolean;
}

/**
 * S3. Whether a node needs a peer's snapshot. A process reads its own snapshots only at its start,
 * so it has no use for a download of its predecessor that the log has reached since then.
 */
export function lacksState({ disk, process }: SimulatedNode): boolean {
  return disk.lacksSnapshot || process?.turn.replica.state.snapshots.missing === true;
}

/** Callbacks into the code that uses the nodes and injects faults. */
export interface ClusterHandlers {
  /** Creates an empty machine for a starting process. */
  machine(process: StartingProcess): RestorableMachine;
  started(process: SimulatedProcess): void;
  /** Called when a paused process resumes, before it reads what arrived during the pause. */
  resumed(process: SimulatedProcess): void;
  /** Called when the leadership that the process reports has changed. */
  led(process: SimulatedProcess, leadership: Leadership): void;
  settled(process: SimulatedProcess, settled: readonly Settled[]): void;
  answered(process: SimulatedProcess, answered: readonly Answered[]): void;
  /** @param halted true if the process stopped itself instead of crashing */
  stopped(process: SimulatedProcess, halted: boolean): void;
  /** Called when a write has failed, before the process and the observers are notified. */
  writeFailed(node: SimulatedNode): void;
}

/** The maximum time from a process's exit until its peers notice their broken connections. */
const LOSS_NOTICED_WITHIN_US = 3_000;
/** Small, so that even a short log takes several reads. */
const LOAD_CHUNK_BYTES = 600;

export class Cluster {
  readonly settings: ClusterSettings;
  readonly options: CoreOptions;
  readonly nodes: readonly SimulatedNode[];
  readonly network: Network;
  readonly lanes: StalledLanes;
  readonly hash = new TraceHash();
  readonly counts = {
    events: 0,
    turns: 0,
    leaderships: 0,
    campaigns: 0,
    refused: 0,
    starts: 0,
    snapshotWaits: 0,
  };
  readonly #queue = new EventQueue<ClusterEvent>();
  readonly #prng: Prng;
  readonly #observers: readonly ClusterObserver[];
  readonly #tracer: Tracer | undefined;
  /** A number for each word in the trace hash: see `#codeOf`. */
  readonly #codes = new Map<string, number>();
  readonly #genesis: Genesis;
  #handlers: ClusterHandlers | undefined;
  #now = 0;
  /**
   * A process that runs under a node's id, but on another disk. It exchanges messages with peers,
   * but its actions are not reported to the observers or to the `ClusterHandlers`.
   */
  impostor: SimulatedProcess | undefined;
  /**
   * The process that most recently reported itself as the leader. Undefined once it has stopped or
   * stepped down.
   */
  leader: SimulatedProcess | undefined;
  /** Set while the catch-up of a node is measured. */
  traffic: CatchUpTraffic | undefined;

  constructor(
    settings: ClusterSettings,
    seed: number,
    observers: readonly ClusterObserver[],
    trace: TraceListener | undefined,
  ) {
    const prng = createPrng(seed ^ 0x5eed);
    this.settings = settings;
    this.options = resolveCoreOptions(settings.core);
    this.#prng = prng;
    this.#observers = observers;
    this.#tracer = trace === undefined ? undefined : new Tracer(trace, () => this.#now);
    this.network = new Network(settings.nodes, settings.network, split(prng));
    this.lanes = new StalledLanes({
      at: (afterUs, run) => this.at(this.#now + afterUs, { type: "call", run }),
      report: (process, to, stalled) => {
        const input = { type: "lane-stalled", peer: this.node(to).id, stalled } as const;
        this.at(this.#now, { type: "input", process, input });
      },
      detectionUs: this.options.electionTicks * this.options.tickMs * 500,
    });
    const members = settings.prios.map((prio, index) => {
      const id = (index + 1) as NodeId;
      return {
        id,
        storageId: storageIdOf(index),
        role: "voter" as const,
        address: `node-${id}`,
        prio,
      };
    });
    const genesis = genesisOf(members.slice(0, settings.founders));
    this.#genesis = genesis;
    this.nodes = members.map(({ id, storageId }, index) => ({
      id,
      index,
      disk: new SimulatedDisk(storageId, genesis, diskOf(settings, index), split(prng)),
      tickUs: settings.ticksUs[index] ?? 10_000,
      process: undefined,
      isRetired: false,
    }));
  }

  get now(): number {
    return this.#now;
  }

  attach(handlers: ClusterHandlers): void {
    this.#handlers = handlers;
  }

  at(time: number, event: ClusterEvent): void {
    this.#queue.push(time, event);
  }

  /** Takes the next event and sets the virtual time to its time. */
  next(): ClusterEvent {
    this.#now = this.#queue.nextAt;
    const event = this.#queue.pop();
    if (event === undefined) {
      throw new Error("the simulation has no events left, although ticks should never stop");
    }
    return event;
  }

  processAt(index: number): SimulatedProcess | undefined {
    return this.nodes[index]?.process;
  }

  node(index: number): SimulatedNode {
    const node = this.nodes[index];
    if (node === undefined) {
      throw new RangeError(`there is no node at index ${index}: there are ${this.nodes.length}`);
    }
    return node;
  }

  /** Starts a process on a node that is down. Does nothing if the node is running. */
  start(index: number): void {
    const node = this.node(index);
    if (node.process !== undefined || node.isRetired) return;
    // A new process has not heard from its peers yet, so it might accept the process on a copied
    // disk as the original. No protocol can tolerate that.
    this.endImpostor();
    const process = this.#newProcess(node, node.disk, this.#observers, "started");
    node.process = process;
    this.#tracer?.started(process);
    this.note(index, "start", { boot: process.boot });
    for (const observer of this.#observers) observer.started(process);
    this.#handlers?.started(process);
    this.#begin(process);
    if (node.disk.room !== "enough") {
      this.at(this.#now, {
        type: "input",
        process,
        input: { type: "disk-room", room: node.disk.room },
      });
    }
  }

  /** Cuts the power of a node. */
  crash(index: number): void {
    const { process } = this.node(index);
    if (process !== undefined) this.#stop(process, false);
  }

  /** Creates a disk with a new storage ID, as if it had been reformatted for this cluster. */
  emptyDisk(): SimulatedDisk {
    return new SimulatedDisk("f".repeat(32), this.#genesis, this.settings.disk, split(this.#prng));
  }

  /**
   * Starts a second process under the id of a node.
   * @param how `copied`: with the same boot count as the process whose disk was copied, as if both
   * had been started together
   */
  startImpostor(index: number, disk: SimulatedDisk, how: "started" | "copied"): void {
    const process = this.#newProcess(this.node(index), disk, [], how);
    this.impostor = process;
    this.#tracer?.started(process);
    this.#noteImpostor(process, "an impostor starts", { disk: disk.storageId, boot: process.boot });
    this.#begin(process);
  }

  /**
   * Ends the impostor, if there is one. Its messages that have not arrived yet are lost: a process
   * that starts later might accept them as those of the original.
   */
  endImpostor(): void {
    if (this.impostor === undefined) return;
    this.impostor.alive = false;
    this.#noteImpostor(this.impostor, "the impostor ends");
    this.impostor = undefined;
  }

  /** Changes how full a disk is, and notifies the process on it. */
  setRoom(index: number, room: DiskRoom): void {
    const { disk, process } = this.node(index);
    if (disk.room === room) return;
    disk.room = room;
    this.note(index, "disk room", { room });
    if (process !== undefined) {
      this.at(this.#now, { type: "input", process, input: { type: "disk-room", room } });
    }
  }

  resume(process: SimulatedProcess): void {
    if (!process.alive || !process.paused) return;
    this.note(process.index, "resume");
    process.resume(() => this.#handlers?.resumed(process));
    this.scheduleTurn(process);
  }

  /** Runs a turn of the process, either immediately or after `turnDelayUs`. */
  scheduleTurn(process: SimulatedProcess): void {
    if (process.paused || process.turnIsDue) return;
    if (this.settings.turnDelayUs === 0) return this.#run(process);
    process.turnIsDue = true;
    this.at(this.#now + this.settings.turnDelayUs, { type: "turn", process });
  }

  /** Records an event in the trace and in its hash. */
  note(node: number | undefined, what: string, details?: unknown): void {
    this.hash.note(this.#codeOf(what));
    this.#tracer?.note(node, what, details);
  }

  /** Records in the trace that the run has failed. */
  failed(error: unknown): void {
    this.#tracer?.failed(error);
  }

  #noteImpostor(impostor: SimulatedProcess, what: string, details?: unknown): void {
    this.hash.note(this.#codeOf(what));
    this.#tracer?.noteImpostor(impostor, what, details);
  }

  handle(event: NodeEvent): void {
    if (event.type === "deliver") return this.#deliver(event);
    const { process } = event;
    if (!process.alive) return;
    if (event.type === "turn") {
      process.turnIsDue = false;
      if (!process.paused) this.#run(process);
      return;
    }
    this.count(event.type, process.index);
    switch (event.type) {
      case "tick":
        this.at(this.#now + process.tickUs, event);
        process.tick();
        break;
      case "written":
        if (!this.#endWrite(process)) return;
        break;
      case "load":
        process.put({
          type: "loaded",
          entries: process.disk.read(event.after, event.through, LOAD_CHUNK_BYTES),
        });
        break;
      case "serve": {
        const { after, through, maxBytes } = event.facts;
        process.put({
          type: "served",
          request: event.facts,
          entries: process.disk.read(after, through, maxBytes),
        });
        break;
      }
      case "input":
        process.put(event.input);
        break;
      case "snapshot": {
        const { input, next } = process.snapshots.carryOut(event.step);
        if (next !== undefined) this.#scheduleSnapshotStep(process, next);
        if (input === undefined) return;
        process.put(input);
        break;
      }
    }
    this.scheduleTurn(process);
  }

  /** Counts an event at a node and adds it to the trace hash. */
  count(what: string, index: number): void {
    // Faults end after `chaosEvents`, and the hundreds of steps of a snapshot would use those up.
    if (!what.startsWith("snapshot")) this.counts.events += 1;
    this.hash.note(this.#codeOf(what) + index * 64);
    this.hash.note(this.#now);
  }

  #deliver({ to, from, message, traced }: Extract<NodeEvent, { readonly type: "deliver" }>): void {
    if (from.impostor && !from.alive) {
      return this.#tracer?.received(to, traced, from, message, "forgotten");
    }
    const process = this.#receiverAt(to);
    if (process === undefined) return this.#tracer?.received(to, traced, from, message, "dead");
    this.count(message.type, to);
    this.traffic?.onArrival(process.node, message, process.turn.replica.state.promised);
    const accepted = process.receive(
      from,
      this.settings.encoded ? messageCodec.decode(messageCodec.encode(message)) : message,
    );
    this.#tracer?.received(process, traced, from, message, accepted ? "accepted" : "refused");
    if (accepted) this.scheduleTurn(process);
    else this.counts.refused += 1;
  }

  /**
   * The process that receives a message to this node. While an impostor runs under the node's id,
   * each message reaches one of the two at random.
   */
  #receiverAt(index: number): SimulatedProcess | undefined {
    const { impostor } = this;
    const process = this.processAt(index);
    return impostor?.index === index && (process === undefined || this.#prng.chance(0.5))
      ? impostor
      : process;
  }

  #newProcess(
    node: SimulatedNode,
    disk: SimulatedDisk,
    observers: readonly ClusterObserver[],
    how: "started" | "copied",
  ): SimulatedProcess {
    const { id, index, tickUs } = node;
    const nonce = this.#prng.below(2 ** 32);
    if (this.#handlers === undefined) {
      throw new Error("call attach() before the first process of a cluster starts");
    }
    const impostor = disk !== node.disk;
    this.counts.starts += 1;
    const random = split(this.#prng);
    return new SimulatedProcess({
      node: id,
      index,
      machine: this.#handlers.machine({ index, boot: disk.boot + (how === "started" ? 1 : 0) }),
      disk,
      nonce,
      options: this.options,
      random,
      tickUs,
      observers,
      how,
      impostor,
      tracer: this.#tracer,
    });
  }

  #begin(process: SimulatedProcess): void {
    this.at(this.#now + this.#prng.below(process.tickUs), { type: "tick", process });
  }

  #stop(process: SimulatedProcess, halted: boolean): void {
    const node = this.node(process.index);
    process.alive = false;
    node.process = undefined;
    this.note(process.index, halted ? "fenced" : "crash");
    if (this.leader === process) this.leader = undefined;
    this.#tracer?.beginWork(process);
    const written = process.disk.cutPower();
    this.#tracer?.writeEnded(process, "cut", written);
    if (written) for (const observer of this.#observers) observer.written(process);
    this.#tracer?.endWork();
    for (const observer of this.#observers) observer.stopped(process);
    this.#handlers?.stopped(process, halted);
    for (const { process: peer } of this.nodes) {
      if (
        peer === undefined ||
        !this.network.isOpen(process.index, peer.index) ||
        !peer.accepts(process)
      ) {
        continue;
      }
      if (!this.#prng.chance(this.settings.faults.told)) continue;
      const input: TurnInput = { type: "connection-lost", peer: process.node, boot: process.boot };
      const at = this.#now + this.#prng.below(LOSS_NOTICED_WITHIN_US);
      this.at(at, { type: "input", process: peer, input });
      if (this.settings.workload.pauseUs === undefined) continue;
      const absent: TurnInput = { type: "peer-absent", peer: process.node };
      this.at(at, { type: "input", process: peer, input: absent });
    }
  }

  /** @returns false if the process has exited in the meantime */
  #endWrite(process: SimulatedProcess): boolean {
    const { disk } = process;
    if (disk.failing && !process.impostor) this.#handlers?.writeFailed(this.node(process.index));
    const before = disk.image;
    this.#tracer?.beginWork(process);
    const ok = disk.end();
    this.#tracer?.writeEnded(process, ok ? "done" : "failed", disk.image !== before);
    if (disk.image !== before && !process.impostor) {
      for (const observer of this.#observers) observer.written(process);
    }
    this.#tracer?.endWork();
    process.put(ok ? { type: "written" } : { type: "write-failed", reason: "injected" });
    return process.alive;
  }

  #run(process: SimulatedProcess): void {
    this.#tracer?.beginWork(process);
    const actions = process.turn.run(this.#now / 1000);
    this.counts.turns += 1;
    this.#tracer?.turned(process, actions);
    if (!process.impostor) {
      for (const observer of this.#observers) observer.turned(process, actions);
    }
    for (const { to, message } of actions.sends) this.#send(process, to, message);
    if (actions.write !== undefined) {
      const endsAt = process.disk.begin(actions.write, this.#now);
      this.#tracer?.writeBegun(process, actions.write, endsAt);
      this.at(endsAt, { type: "written", process });
    }
    if (actions.load !== undefined) {
      const { from, through } = actions.load;
      this.at(this.#now + process.disk.readDelay(), {
        type: "load",
        process,
        after: from - 1,
        through,
      });
    }
    if (actions.capture !== undefined) {
      this.#scheduleSnapshotStep(process, process.snapshots.captured(actions.capture));
    }
    const confirmed = process.snapshots.takeConfirmed();
    if (confirmed !== undefined) {
      this.counts.snapshotWaits += 1;
      this.#scheduleSnapshotStep(process, confirmed);
    }
    for (const step of actions.snapshots) this.#scheduleSnapshotStep(process, step);
    for (const facts of actions.serve) {
      this.at(this.#now + process.disk.readDelay(), { type: "serve", process, facts });
    }
    this.#tracer?.carriedOut(process, actions);
    if (!process.impostor) this.#notifyHandlers(process, actions);
    if (actions.fence !== undefined) {
      if (process === this.impostor) return this.endImpostor();
      return this.#stop(process, true);
    }
    if (process.turn.hasWork && !process.turnIsDue) {
      process.turnIsDue = true;
      this.at(this.#now + 1, { type: "turn", process });
    }
  }

  /** Schedules a step after all earlier snapshot steps of the process. */
  #scheduleSnapshotStep(process: SimulatedProcess, step: SnapshotStep): void {
    const { snapshots, disk } = process;
    snapshots.busyUntil = Math.max(snapshots.busyUntil, this.#now) + disk.readDelay();
    this.at(snapshots.busyUntil, { type: "snapshot", process, step });
  }

  #notifyHandlers(
    process: SimulatedProcess,
    { settled, answered, leadership, events, changes = [] }: Actions,
  ): void {
    for (const event of events) {
      if (event.type === "role" && event.role === "candidate") this.counts.campaigns += 1;
    }
    if (leadership !== undefined) this.#onLeadership(process, leadership);
    for (const change of changes) {
      if (change.type === "complete") this.#retireRemoved(change.configuration);
    }
    if (settled.length > 0) this.#handlers?.settled(process, settled);
    if (answered.length > 0) this.#handlers?.answered(process, answered);
  }

  /**
   * M6. A removed node may be shut down once its removal is complete. For every second
   * configuration version it keeps running instead, and must not disrupt the cluster. The same
   * applies to removed nodes that restart several changes later.
   */
  #retireRemoved({ members, nextNodeId, version }: Configuration): void {
    if (version % 4 === 0) this.#returnRetired();
    if (version % 2 === 0) return;
    for (const node of this.nodes) {
      if (node.id >= nextNodeId || members.some(({ id }) => id === node.id)) continue;
      this.crash(node.index);
      node.isRetired = true;
    }
  }

  #returnRetired(): void {
    for (const node of this.nodes) {
      if (!node.isRetired) continue;
      node.isRetired = false;
      this.start(node.index);
    }
  }

  #onLeadership(process: SimulatedProcess, leadership: Leadership): void {
    process.leadingEpoch = leadership.role === "leader" ? leadership.epoch : undefined;
    this.#handlers?.led(process, leadership);
    if (leadership.role !== "leader") {
      if (this.leader === process) this.leader = undefined;
      return;
    }
    this.counts.leaderships += 1;
    this.leader = process;
  }

  #send(process: SimulatedProcess, to: NodeId, message: PaxosMessage): void {
    const index = to - 1;
    if (index < 0 || index >= this.nodes.length || index === process.index) {
      this.#tracer?.sent(process, to, message, { type: "nowhere" });
      return;
    }
    const bytes = estimateBytes(message, this.settings.network);
    const arrivals = this.lanes.swallows(process, index, message)
      ? this.network.lose()
      : this.network.send(this.#now, process.index, index, bytes, laneOf(message));
    this.traffic?.onSend({
      from: process.node,
      to,
      message,
      sentAt: this.#now,
      arrivesAt: arrivals[0],
    });
    const traced =
      this.#tracer?.sent(process, to, message, this.#fateOf(process.index, index, arrivals)) ?? 0;
    for (const at of arrivals) {
      this.at(at, { type: "deliver", to: index, from: process, message, traced });
    }
  }

  #fateOf(from: number, to: number, atUs: Arrivals): MessageFate {
    if (atUs.length > 0) return { type: "arrives", atUs };
    return { type: this.network.isCut(from, to) ? "cut" : "lost" };
  }

  /**
   * Words are numbered in the order of their first use, which is the same in each run of a seed.
   */
  #codeOf(word: string): number {
    let code = this.#codes.get(word);
    if (code === undefined) {
      code = this.#codes.size;
      this.#codes.set(word, code);
    }
    return code;
  }
}

function storageIdOf(index: number): string {
  return (index + 1).toString(16).padStart(32, "0");
}

function split(prng: Prng): Prng {
  return createPrng(prng.below(2 ** 32));
}

const HEADER_BYTES = 60;

/**
 * Estimates the size of a message. Apart from the checkers, nothing else inspects messages.
 * Headers do not count on slow lanes. The simulated limits make a full message only a few times as
 * large as its header, whereas a real one is thousands of times as large.
 */
function estimateBytes(message: PaxosMessage, network: NetworkSettings): number {
  let bytes = network.laneBytesPerMs === undefined ? HEADER_BYTES : 0;
  if ("bytes" in message) bytes += message.bytes?.length ?? 0;
  if ("entries" in message) for (const { record } of message.entries) bytes += record.length;
  return bytes;
}
