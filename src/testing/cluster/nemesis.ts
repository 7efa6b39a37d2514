/**
 * Draws the next faults: either a single one according to the seed's weights, or an attack, which
 * is several faults timed to test one rule of the protocol. The nemesis reads which nodes are
 * leading or down, but changes nothing itself.
 */
import { createPrng, type Prng } from "../../lib/base/prng.ts";
import type { Cluster } from "./cluster.ts";
import type { Fault, FaultKind, FaultSettings, ScheduledFault } from "./fault.ts";
import { drawChange } from "./members.ts";
import { drawBetween, type Link } from "./network.ts";
import { type Reach, reachOf } from "./topology.ts";

const NOTHING: readonly ScheduledFault[] = [];
/** How often the links of a flapping topology open and close. */
const FLAPS = 5;
/**
 * How long a duplicate process runs, as a fraction of a fault's usual duration. It is short because
 * peers reject both processes, so little else happens during that time.
 */
const DUPLICATE_LASTS = 0.3;

export class Nemesis {
  readonly counts: Record<FaultKind, number> = {
    crash: 0,
    pause: 0,
    topology: 0,
    flapping: 0,
    diskStall: 0,
    writeError: 0,
    falseHint: 0,
    sendBlocked: 0,
    duplicate: 0,
    attack: 0,
    diskRoom: 0,
    laneStall: 0,
    snapshotLoss: 0,
    snapshotRot: 0,
    transfer: 0,
    change: 0,
  };
  readonly #cluster: Cluster;
  readonly #settings: FaultSettings;
  readonly #prng: Prng;
  readonly #fullDiskPrng: Prng;
  readonly #snapshotLossPrng: Prng;
  readonly #snapshotRotPrng: Prng;
  readonly #transferPrng: Prng;
  readonly #changePrng: Prng;
  readonly #lanePrng: Prng;
  /** The election timeout of the slowest node. */
  readonly #electionUs: number;
  /** The end of the current attack, before which no other fault is drawn. */
  #busyUntil = 0;

  constructor(cluster: Cluster, prng: Prng) {
    const { settings, options } = cluster;
    this.#cluster = cluster;
    this.#settings = settings.faults;
    this.#prng = prng;
    this.#fullDiskPrng = createPrng(settings.faults.fullDisk.seed);
    this.#snapshotLossPrng = createPrng(settings.faults.lostSnapshots?.seed ?? 0);
    this.#snapshotRotPrng = createPrng(settings.faults.rottenSnapshots?.seed ?? 0);
    this.#transferPrng = createPrng(settings.faults.transfers?.seed ?? 0);
    this.#changePrng = createPrng(settings.faults.changes?.seed ?? 0);
    this.#lanePrng = createPrng(settings.faults.stalledLanes?.seed ?? 0);
    this.#electionUs = options.electionTicks * Math.max(...settings.ticksUs);
  }

  /** Draws the time of the next fault. @returns undefined for a run without faults */
  nextAt(): number | undefined {
    const { everyUs } = this.#settings;
    return everyUs === undefined
      ? undefined
      : Math.max(this.#cluster.now, this.#busyUntil) + drawBetween(this.#prng, everyUs);
  }

  /** Draws how long a fault lasts. */
  #duration(): number {
    return drawBetween(this.#prng, this.#settings.lastsUs);
  }

  /** Draws the next faults. @returns the faults in chronological order, starting now */
  draw(): readonly ScheduledFault[] {
    const kind = this.#drawKind();
    let faults: readonly ScheduledFault[] = NOTHING;
    if (kind === "attack") faults = this.#drawAttack();
    else if (kind !== undefined) faults = this.#scheduleNow(this.#drawSingle(kind));
    if (kind !== undefined && faults.length > 0) this.counts[kind] += 1;
    return [...this.#drawAdditional(), ...faults];
  }

  /** Draws the additional faults, each kind from a separate seed. */
  #drawAdditional(): readonly ScheduledFault[] {
    const { changes, fullDisk, lostSnapshots, rottenSnapshots, transfers } = this.#settings;
    const additional: Fault[] = [];
    const scheduled: ScheduledFault[] = [];
    if (this.#fullDiskPrng.chance(fullDisk.chance)) {
      this.counts.diskRoom += 1;
      additional.push(this.#drawFullDisk());
    }
    if (lostSnapshots !== undefined && this.#snapshotLossPrng.chance(lostSnapshots.chance)) {
      this.counts.snapshotLoss += 1;
      const node = 1 + this.#snapshotLossPrng.below(this.#cluster.nodes.length);
      additional.push({
        type: "snapshotLoss",
        node,
        forUs: drawBetween(this.#snapshotLossPrng, this.#settings.lastsUs),
      });
    }
    if (rottenSnapshots !== undefined && this.#snapshotRotPrng.chance(rottenSnapshots.chance)) {
      this.counts.snapshotRot += 1;
      const node = 1 + this.#snapshotRotPrng.below(this.#cluster.nodes.length);
      const how = this.#snapshotRotPrng.pick(["flip", "unreadable"] as const);
      additional.push({ type: "snapshotRot", node, how });
    }
    if (transfers !== undefined && this.#transferPrng.chance(transfers.chance)) {
      this.counts.transfer += 1;
      additional.push(this.#drawTransfer());
    }
    if (this.#lanePrng.chance(this.#settings.stalledLanes?.chance ?? 0)) {
      this.counts.laneStall += 1;
      additional.push(this.#drawLaneStall());
    }
    if (changes !== undefined && this.#changePrng.chance(changes.chance)) {
      this.counts.change += 1;
      scheduled.push(...drawChange(this.#cluster, this.#changePrng, this.#electionUs));
    }
    return [...additional.map((fault) => ({ atUs: this.#cluster.now, fault })), ...scheduled];
  }

  /**
   * Picks the leader's disk half of the time. Several disks, or all of them, may be full together.
   */
  #drawFullDisk(): Fault {
    const { leader, nodes } = this.#cluster;
    const prng = this.#fullDiskPrng;
    const any = prng.below(nodes.length);
    const index = leader !== undefined && prng.chance(0.5) ? leader.index : any;
    return {
      type: "diskRoom",
      node: index + 1,
      room: prng.pick(["low", "none", "none"]),
      forUs: drawBetween(prng, this.#settings.lastsUs),
    };
  }

  /**
   * Draws a leadership transfer, usually at the leader. The target is either unspecified or any
   * node, including the one that receives the request.
   */
  #drawTransfer(): Fault {
    const { leader, nodes } = this.#cluster;
    const prng = this.#transferPrng;
    const any = prng.below(nodes.length);
    const to = 1 + prng.below(nodes.length);
    const node = 1 + (leader !== undefined && prng.chance(0.9) ? leader.index : any);
    return { type: "transfer", node, ...(prng.chance(0.3) ? { to } : {}) };
  }

  /** Usually stalls the lane that carries the leader's entries, to most or all of its peers. */
  #drawLaneStall(): Fault {
    const { leader, nodes } = this.#cluster;
    const prng = this.#lanePrng;
    const any = prng.below(nodes.length);
    const node = 1 + (leader !== undefined && prng.chance(0.7) ? leader.index : any);
    return {
      type: "laneStall",
      node,
      peers: nodes.map(({ index }) => index + 1).filter((id) => id !== node && prng.chance(0.8)),
      lane: prng.pick(["bulk", "bulk", "bulk", "transfer", "control"]),
      forUs: drawBetween(prng, [this.#electionUs >> 1, 8 * this.#electionUs]),
    };
  }

  #scheduleNow(fault: Fault | undefined): readonly ScheduledFault[] {
    return fault === undefined ? NOTHING : [{ atUs: this.#cluster.now, fault }];
  }

  #drawKind(): keyof FaultSettings["weights"] | undefined {
    const weights = Object.entries(this.#settings.weights) as [
      keyof FaultSettings["weights"],
      number,
    ][];
    let left = this.#prng.next() * weights.reduce((sum, [, weight]) => sum + weight, 0);
    for (const [kind, weight] of weights) {
      left -= weight;
      if (left < 0) return kind;
    }
    return undefined;
  }

  #drawSingle(kind: Exclude<keyof FaultSettings["weights"], "attack">): Fault | undefined {
    const index = this.#drawVictim();
    const { nodes } = this.#cluster;
    const node = index + 1;
    const process = this.#cluster.processAt(index);
    switch (kind) {
      case "crash":
        return process === undefined || this.#isSpared()
          ? undefined
          : { type: kind, node, forUs: this.#duration() };
      case "pause":
        return process === undefined || process.paused || this.#isSpared()
          ? undefined
          : { type: kind, node, forUs: this.#duration() };
      case "topology":
      case "flapping":
        return nodes.length === 1
          ? undefined
          : this.#drawTopology(index, kind === "flapping" ? FLAPS : undefined);
      case "diskStall":
        return { type: kind, node, forUs: this.#duration() };
      case "writeError":
        return { type: kind, node };
      case "falseHint":
        return process === undefined
          ? undefined
          : { type: kind, node: 1 + this.#prng.below(nodes.length), about: node };
      case "sendBlocked":
        return process === undefined ? undefined : this.#drawBlocked(index);
      case "duplicate":
        return process === undefined
          ? undefined
          : { type: kind, node, forUs: 1 + Math.floor(this.#duration() * DUPLICATE_LASTS) };
    }
  }

  /** Draws the index of the node that a fault targets. */
  #drawVictim(): number {
    const { leader, nodes } = this.#cluster;
    const anyNode = this.#prng.below(nodes.length);
    return leader !== undefined && this.#prng.chance(this.#settings.atLeader)
      ? leader.index
      : anyNode;
  }

  /**
   * Draws whether to cancel a crash or a pause. Usually true if the cluster would lose its quorum,
   * because little happens without one.
   */
  #isSpared(): boolean {
    const { nodes } = this.#cluster;
    const down = nodes.filter(({ process }) => process === undefined || process.paused).length;
    return (
      down >= Math.floor((nodes.length - 1) / 2) && this.#prng.chance(nodes.length < 3 ? 0.4 : 0.8)
    );
  }

  /** @param special the node with the distinguished position, such as the hub of a star */
  #drawTopology(special: number, flaps: number | undefined): Fault {
    const name = this.#prng.pick(this.#settings.topologies);
    const cut = this.#cutBy(reachOf(name, this.#drawOrder(special), this.#prng));
    return {
      type: "topology",
      name,
      cut,
      forUs: this.#duration(),
      ...(flaps === undefined ? {} : { flaps }),
    };
  }

  #cutBy(reach: Reach): readonly Link[] {
    const nodes = this.#cluster.nodes.map(({ index }) => index);
    return nodes.flatMap((from) =>
      nodes.filter((to) => from !== to && !reach(from, to)).map((to): Link => [from + 1, to + 1]),
    );
  }

  /** All nodes: `first`, and then the others in random order. */
  #drawOrder(first: number): number[] {
    const others = this.#cluster.nodes.map(({ index }) => index).filter((index) => index !== first);
    const order = [first];
    while (others.length > 0) order.push(...others.splice(this.#prng.below(others.length), 1));
    return order;
  }

  /**
   * Blocks a node's sends to one peer or to all of them. If all are blocked, a leader's heartbeats
   * still arrive but its entries do not (rule Q4).
   */
  #drawBlocked(index: number): Fault | undefined {
    const others = this.#drawOrder(index).slice(1);
    const one = others[0];
    if (one === undefined) return undefined;
    const all = this.#prng.chance(0.3);
    const peers = (all ? others : [one]).map((peer) => peer + 1);
    return {
      type: "sendBlocked",
      node: index + 1,
      peers,
      forUs: all ? 8 * this.#electionUs : this.#duration(),
    };
  }

  #drawAttack(): readonly ScheduledFault[] {
    const order = this.#drawOrder(this.#drawVictim()).map((index) => index + 1);
    if (order.length < 5) return NOTHING;
    return this.#prng.chance(0.5) ? this.#entriesOfHigherBallot(order) : this.#pausedLeader(order);
  }

  /**
   * Tests P5 and P6. `candidate` campaigns with the votes of two others, `slow` and `between`.
   * While the promise of `slow` waits for its disk, or its log is fetched, `slow` pulls entries
   * that a leader with a higher ballot decides without it. Either `slow` or the candidate has led
   * before, and has undecided entries that no other node has.
   */
  #entriesOfHigherBallot([
    leader = 1,
    other = 2,
    between = 3,
    successor = 4,
    source = 5,
  ]: readonly number[]): readonly ScheduledFault[] {
    const [candidate, slow] = this.#prng.chance(0.5) ? [leader, other] : [other, leader];
    const campaignUs = this.#drawElectionTimeouts(1.5, 3);
    const successionUs = this.#drawElectionTimeouts(0.3, 2);
    const stallUs = this.#prng.chance(0.6)
      ? campaignUs + successionUs + this.#drawElectionTimeouts(-0.3, 0.3)
      : 0;
    const succession = [...pairs([between, successor, source]), [slow, source]] satisfies Link[];
    return this.#script([
      [0, this.#shaped("attack: all alone", [])],
      [this.#drawElectionTimeouts(1, 1.5), { type: "diskStall", node: slow, forUs: stallUs }],
      [
        0,
        this.#shaped("attack: a campaign", [
          [candidate, slow],
          [candidate, between],
          [successor, source],
        ]),
      ],
      [campaignUs, this.#shaped("attack: a succession without them", succession)],
      [successionUs, this.#shaped("attack: they meet again", [...succession, [candidate, slow]])],
    ]);
  }

  /**
   * Tests A1, A2 and A4. A leader is paused while another one takes over. `follower` pulls what the
   * new leader decides from a third node, and only then receives messages of the old leader again.
   */
  #pausedLeader([leader = 1, follower = 2, ...rest]: readonly number[]): readonly ScheduledFault[] {
    const [, source = 4] = rest;
    const pauseUs = this.#drawElectionTimeouts(2, 4);
    const together: readonly Link[] = this.#prng.chance(0.5) ? [[leader, follower]] : [];
    return this.#script([
      [0, this.#shaped("attack: two apart", [...together, ...pairs(rest)])],
      [this.#drawElectionTimeouts(0.1, 0.6), { type: "pause", node: leader, forUs: pauseUs }],
      [0, this.#shaped("attack: a succession without them", [...pairs(rest), [follower, source]])],
      [
        pauseUs - this.#drawElectionTimeouts(0, 0.3),
        this.#shaped("attack: they meet again", [
          ...pairs(rest),
          [follower, source],
          [leader, follower],
        ]),
      ],
    ]);
  }

  /** Schedules the steps of an attack, each some time after the one before it. */
  #script(steps: readonly (readonly [afterUs: number, fault: Fault])[]): readonly ScheduledFault[] {
    let atUs = this.#cluster.now;
    const script = steps.map(([afterUs, fault]) => {
      atUs += afterUs;
      return { atUs, fault };
    });
    this.#busyUntil = atUs + this.#electionUs;
    return script;
  }

  /** Draws a duration between `least` and `most` election timeouts. */
  #drawElectionTimeouts(least: number, most: number): number {
    return Math.floor(this.#electionUs * (least + (most - least) * this.#prng.next()));
  }

  /** A topology in which only these links are open, in both directions. */
  #shaped(name: string, open: readonly Link[]): Fault {
    const reach: Reach = (from, to) =>
      open.some(([a, b]) => (a === from + 1 && b === to + 1) || (b === from + 1 && a === to + 1));
    return { type: "topology", name, cut: this.#cutBy(reach), forUs: 4 * this.#electionUs };
  }
}

function pairs(nodes: readonly number[]): readonly Link[] {
  return nodes.flatMap((a, place) => nodes.slice(place + 1).map((b): Link => [a, b]));
}
