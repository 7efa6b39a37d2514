/**
 * Injects and repairs the faults of a run. It injects only faults that the protocol promises to
 * survive: no disk loses an acknowledged write, and a copied disk runs only while all peers know
 * the original. A run can be replayed from all or part of its list of faults.
 */
import { invalidOption } from "../../lib/base/errors.ts";
import { createPrng, type Prng } from "../../lib/base/prng.ts";
import type { RequestNumber } from "../../paxos/core/model/effects.ts";
import { type Cluster, lacksState, type SimulatedNode } from "./cluster.ts";
import type { Fault, FaultKind, ScheduledFault } from "./fault.ts";
import { changeMembers } from "./members.ts";
import { Nemesis } from "./nemesis.ts";
import { drawBetween, type Link } from "./network.ts";
import type { SimulatedProcess } from "./process.ts";

/** @throws OracleError TSO_INVALID_OPTION if a fault refers to a node that does not exist */
function checkScript(script: readonly ScheduledFault[], nodes: number): void {
  for (const [place, { fault }] of script.entries()) {
    const wrong = nodesOf(fault).find(
      (node) => !Number.isSafeInteger(node) || node < 1 || node > nodes,
    );
    if (wrong !== undefined) {
      throw invalidOption(
        `faults.script[${place}] refers to node ${wrong}, but the nodes are 1 to ${nodes}`,
      );
    }
  }
}

function nodesOf(fault: Fault): readonly number[] {
  switch (fault.type) {
    case "topology":
      return fault.cut.flat();
    case "falseHint":
      return [fault.node, fault.about];
    case "laneStall":
    case "sendBlocked":
      return [fault.node, ...fault.peers];
    case "transfer":
      return fault.to === undefined ? [fault.node] : [fault.node, fault.to];
    case "change":
      return [];
    default:
      return [fault.node];
  }
}

export class Faults {
  /** The faults that were injected, in order. */
  readonly struck: ScheduledFault[] = [];
  readonly #cluster: Cluster;
  readonly #nemesis: Nemesis;
  /**
   * Draws how long a node that stopped itself stays down. It is separate from the nemesis, which
   * draws nothing in a run with a script: a run and its replay must draw the same times.
   */
  readonly #restarts: Prng;
  readonly #repairs: (() => void)[] = [];
  /** Nodes that stay healed. If one stops, it is restarted immediately. */
  readonly #healed = new Set<number>();
  readonly #blocked: { readonly process: SimulatedProcess; readonly peer: number }[] = [];
  /** The process whose disk was copied. Peers that have seen the copy may reject this process. */
  #copied: SimulatedProcess | undefined;
  /** Counts the topologies, so that the repair of an earlier one does not end a later one. */
  #topology = 0;
  #frozen = false;
  /** The faults of the script that are still to come, in order of time. */
  #script: readonly ScheduledFault[] = [];

  constructor(cluster: Cluster, prng: Prng) {
    checkScript(cluster.settings.faults.script ?? [], cluster.nodes.length);
    this.#cluster = cluster;
    this.#restarts = createPrng(prng.below(2 ** 32));
    this.#nemesis = new Nemesis(cluster, prng);
  }

  /** How often the nemesis drew each kind. */
  get counts(): Readonly<Record<FaultKind, number>> {
    return this.#nemesis.counts;
  }

  /** Whether faults of the script are still to come. */
  get isScriptPending(): boolean {
    return this.#script.length > 0;
  }

  start(): void {
    this.#script = (this.#cluster.settings.faults.script ?? []).toSorted((a, b) => a.atUs - b.atUs);
    this.#scheduleNext();
  }

  /** Cancels all faults and repairs that are still scheduled. What is broken now stays broken. */
  freeze(): void {
    this.#frozen = true;
  }

  /** @param fault undefined to let the nemesis draw one or more faults */
  onFault(fault: Fault | undefined): void {
    if (this.#frozen) return;
    if (this.#script.length > 0) return this.#followScript();
    if (fault !== undefined) return this.#strike(fault);
    for (const { atUs, fault } of this.#nemesis.draw()) {
      if (atUs === this.#cluster.now) this.#strike(fault);
      else this.#cluster.at(atUs, { type: "fault", fault });
    }
    this.#scheduleNext();
  }

  onRepair(repair: number): void {
    if (!this.#frozen) this.#repairs[repair]?.();
  }

  /** Starts a node that has stopped itself, as an operator would. */
  onHalted(process: SimulatedProcess): void {
    const { index } = process;
    if (this.#healed.has(index)) {
      this.#cluster.start(index);
    } else {
      this.#scheduleRepair(drawBetween(this.#restarts, this.#cluster.settings.faults.lastsUs), () =>
        this.#cluster.start(index),
      );
    }
  }

  /** Permanently repairs these nodes and the links between them. */
  heal(nodes: readonly number[]): void {
    const cluster = this.#cluster;
    cluster.endImpostor();
    cluster.network.heal(nodes);
    cluster.lanes.heal(nodes);
    this.#rotSource(nodes);
    for (const index of nodes) {
      this.#healed.add(index);
      const { disk, process } = cluster.node(index);
      disk.stalledUntil = 0;
      disk.failing = false;
      disk.clean = true;
      cluster.setRoom(index, "enough");
      if (process !== undefined && process === this.#copied) cluster.crash(index);
      cluster.start(index);
      const running = cluster.processAt(index);
      if (running !== undefined) cluster.resume(running);
    }
    for (const { process, peer } of this.#blocked) {
      if (nodes.includes(process.index) && nodes.includes(peer)) this.#block(process, peer, false);
    }
  }

  /**
   * Corrupts the snapshot of a healed follower, which lagging nodes would download first. The nodes
   * that are healed last may be far behind, and must catch up regardless.
   */
  #rotSource(nodes: readonly number[]): void {
    const { settings, leader, now } = this.#cluster;
    const isLast = this.#healed.size > 0 && nodes.some((index) => !this.#healed.has(index));
    if (!isLast || (settings.faults.rottenSnapshots?.chance ?? 0) === 0) return;
    for (const index of this.#healed) {
      if (index === leader?.index || !this.#survivesLossAt(index)) continue;
      const how = now % 2 === 0 ? "flip" : "unreadable";
      if (this.#cluster.node(index).disk.rotSnapshot(how)) {
        return this.#cluster.note(index, "a snapshot rots", { how });
      }
    }
  }

  /**
   * Injects all faults that are due now, and then schedules the next one. This gives simultaneous
   * faults the same order whether they were drawn or scripted.
   */
  #followScript(): void {
    for (const { atUs, fault } of this.#script) {
      if (atUs > this.#cluster.now) break;
      this.#script = this.#script.slice(1);
      this.#strike(fault);
    }
    this.#scheduleNext();
  }

  #scheduleNext(): void {
    if (this.#cluster.settings.faults.script !== undefined) {
      const [first] = this.#script;
      if (first !== undefined) this.#cluster.at(first.atUs, { type: "fault", fault: first.fault });
      return;
    }
    const at = this.#nemesis.nextAt();
    if (at !== undefined) this.#cluster.at(at, { type: "fault", fault: undefined });
  }

  #scheduleRepair(delay: number, repair: () => void): void {
    this.#repairs.push(repair);
    this.#cluster.at(this.#cluster.now + delay, {
      type: "repair",
      repair: this.#repairs.length - 1,
    });
  }

  #strike(fault: Fault): void {
    // Recorded first, because the fault itself may end the run with a violation.
    this.struck.push({ atUs: this.#cluster.now, fault });
    if (!this.#carryOut(fault)) this.struck.pop();
  }

  /** @returns false if the fault is impossible now, for example a crash of a node that is down */
  #carryOut(fault: Fault): boolean {
    const cluster = this.#cluster;
    if (fault.type === "topology") return this.#changeTopology(fault);
    if (fault.type === "change") return changeMembers(cluster, fault, () => this.#frozen);
    const index = fault.node - 1;
    const process = cluster.processAt(index);
    switch (fault.type) {
      case "crash":
        if (process === undefined) return false;
        cluster.crash(index);
        this.#scheduleRepair(fault.forUs, () => cluster.start(index));
        return true;
      case "pause":
        if (process === undefined || process.paused) return false;
        cluster.note(index, "pause");
        process.paused = true;
        this.#scheduleRepair(fault.forUs, () => cluster.resume(process));
        return true;
      case "diskStall":
        cluster.note(index, "disk stalls");
        cluster.node(index).disk.stalledUntil = cluster.now + fault.forUs;
        return true;
      case "diskRoom":
        cluster.setRoom(index, fault.room);
        this.#scheduleRepair(fault.forUs, () => cluster.setRoom(index, "enough"));
        return true;
      case "snapshotLoss":
        if (process === undefined || !this.#survivesLossAt(index)) return false;
        cluster.crash(index);
        cluster.node(index).disk.loseSnapshots();
        this.#scheduleRepair(fault.forUs, () => cluster.start(index));
        return true;
      case "snapshotRot":
        // The snapshot counts as lost immediately, because this node may be the next to crash.
        return this.#survivesLossAt(index) && cluster.node(index).disk.rotSnapshot(fault.how);
      case "transfer": {
        if (process === undefined) return false;
        const to = fault.to === undefined ? undefined : cluster.node(fault.to - 1).id;
        cluster.at(cluster.now, {
          type: "input",
          process,
          input: { type: "transfer", id: 0 as RequestNumber, to },
        });
        return true;
      }
      case "writeError":
        cluster.node(index).disk.failing = true;
        return true;
      case "falseHint":
        return this.#reportFalseLoss(process, cluster.processAt(fault.about - 1));
      case "sendBlocked":
        if (process === undefined) return false;
        for (const peer of fault.peers) this.#blockFor(process, peer - 1, fault.forUs);
        return true;
      case "laneStall":
        cluster.note(index, "a lane stalls", { lane: fault.lane, peers: fault.peers });
        for (const peer of fault.peers) {
          this.#scheduleRepair(fault.forUs, cluster.lanes.stall(index, peer - 1, fault.lane));
        }
        return true;
      case "duplicate":
        return process !== undefined && this.#duplicate(process, fault.forUs);
    }
  }

  /**
   * Whether the other nodes could restore the state if this one lost its snapshots. The nodes that
   * still have snapshots can do so if they form a quorum, or if one of them has decided every entry
   * that the nodes without snapshots have compacted.
   */
  #survivesLossAt(index: number): boolean {
    const { nodes } = this.#cluster;
    const isWithout = (node: SimulatedNode): boolean =>
      node.index === index || lacksState(node) || node.disk.hasRot;
    const others = nodes.filter((node) => !isWithout(node));
    if (others.length > nodes.length / 2) return true;
    const known = Math.max(0, ...others.map(({ disk }) => disk.image.decidedThrough));
    return nodes.filter(isWithout).every(({ disk }) => disk.image.compactedThrough <= known);
  }

  #changeTopology({ name, cut, forUs, flaps = 0 }: Extract<Fault, { type: "topology" }>): boolean {
    const cluster = this.#cluster;
    this.#topology += 1;
    const topology = this.#topology;
    const links = cut.map(([from, to]): Link => [from - 1, to - 1]);
    cluster.note(undefined, "topology", { name, cut });
    cluster.network.shape(links);
    for (let flap = 1; flap <= flaps; flap++) {
      this.#scheduleRepair(Math.ceil((flap * forUs) / (flaps + 1)), () => {
        if (this.#topology === topology) cluster.network.shape(flap % 2 === 0 ? links : []);
      });
    }
    this.#scheduleRepair(forUs, () => {
      if (this.#topology !== topology) return;
      cluster.note(undefined, "topology", { name: "full", cut: [] });
      cluster.network.shape([]);
    });
    return true;
  }

  /** Falsely reports to a process that a peer's process has exited. */
  #reportFalseLoss(to: SimulatedProcess | undefined, about: SimulatedProcess | undefined): boolean {
    if (about === undefined || to === undefined || to === about || !to.accepts(about)) return false;
    const input = { type: "connection-lost", peer: about.node, boot: about.boot } as const;
    this.#cluster.at(this.#cluster.now, { type: "input", process: to, input });
    return true;
  }

  #blockFor(process: SimulatedProcess, peer: number, forUs: number): void {
    this.#blocked.push({ process, peer });
    this.#block(process, peer, true);
    this.#scheduleRepair(forUs, () => this.#block(process, peer, false));
  }

  #block(process: SimulatedProcess, peer: number, blocked: boolean): void {
    if (!process.alive) return;
    this.#cluster.at(this.#cluster.now, {
      type: "input",
      process,
      input: { type: "send-blocked", peer: this.#cluster.node(peer).id, blocked },
    });
  }

  /**
   * Starts a second process on a copy of a node's disk. Only one copy runs at a time, and only
   * while every node is up and has accepted the original. A node that saw the copy first would
   * accept the copy instead.
   */
  #duplicate(process: SimulatedProcess, forUs: number): boolean {
    const { nodes } = this.#cluster;
    if (this.#cluster.impostor !== undefined || nodes.length < 3) return false;
    const known = nodes.every(
      (node) =>
        node.process !== undefined && (node.process === process || node.process.accepts(process)),
    );
    if (!known) return false;
    this.#copied = process;
    this.#cluster.startImpostor(
      process.index,
      this.#cluster.node(process.index).disk.copy(),
      "copied",
    );
    this.#scheduleRepair(forUs, () => {
      this.#cluster.endImpostor();
      if (!process.alive) return;
      this.#cluster.crash(process.index);
      this.#cluster.start(process.index);
    });
    return true;
  }
}
