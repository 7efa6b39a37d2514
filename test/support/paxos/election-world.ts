/**
 * Runs elections of the real core on a fixed topology. Links fail at random first, and then stay as
 * they are. The report tells which nodes lead then, since when, and whether the leader changes
 * later. Time is counted in ticks, and writes end immediately.
 */
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { createPrng, type Prng } from "../../../src/lib/base/prng.ts";
import { type Ballot, sameBallot } from "../../../src/paxos/core/model/ballot.ts";
import type { Entry } from "../../../src/paxos/core/model/entry.ts";
import type { Image, PersistBatch } from "../../../src/paxos/core/model/image.ts";
import type { PaxosMessage } from "../../../src/paxos/core/model/messages.ts";
import { resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import type { ReplicaState } from "../../../src/paxos/core/state.ts";
import { genesisOf } from "../../../src/paxos/forming/genesis.ts";
import { Turn } from "../../../src/paxos/turn/turn.ts";

/** `links[a][b]`: whether messages from a reach b. */
export type Links = readonly (readonly boolean[])[];

/** Of the pairs among three to seven nodes, 62% are connected, and 5% in each single direction. */
export function randomLinks(seed: number): Links {
  const prng = createPrng(seed);
  const nodes = Array.from({ length: 3 + prng.below(5) }, (_, index) => index);
  const draws = nodes.map(() => nodes.map(() => prng.below(100)));
  return nodes.map((from) =>
    nodes.map((to) => {
      const draw = draws[Math.min(from, to)]?.[Math.max(from, to)] ?? 0;
      return from === to || draw < 62 || (from < to ? draw >= 95 : draw >= 90 && draw < 95);
    }),
  );
}

export type Shape = "star" | "chain" | "ring";

/** Draws the hub of a star. Chains and rings are in the order of the ids. */
export function shapedLinks(shape: Shape, seed: number): Links {
  const prng = createPrng(seed);
  const count = 3 + prng.below(5);
  const hub = prng.below(count);
  const near = (a: number, b: number): boolean => {
    if (shape === "star") return a === hub || b === hub;
    return Math.abs(a - b) === 1 || (shape === "ring" && Math.abs(a - b) === count - 1);
  };
  return Array.from({ length: count }, (_, a) =>
    Array.from({ length: count }, (__, b) => a === b || near(a, b)),
  );
}

export interface ElectionReport {
  /** Whether some node reaches a quorum in both directions: only then must there be a leader. */
  readonly winnable: boolean;
  /** Working leaders at the end: happy, and with the promises of a quorum that they reach. */
  readonly leaders: number;
  /** Ticks from the beginning of the fixed topology until a node last began to lead. */
  readonly settledAfter: number;
  /** How often a node began to lead although the topology had been fixed for long. */
  readonly lateElections: number;
  /** How often a node campaigned in that time. */
  readonly lateCampaigns: number;
  /** How many nodes the leader reaches that have not promised its ballot. */
  readonly outside: number;
  /** How many false reports of a lost connection the nodes received. */
  readonly falseReports: number;
}

export interface ElectionRun {
  readonly seed: number;
  readonly links: Links;
  /**
   * Chance, per node and heartbeat round, of a false report that the leader's process has ended.
   */
  readonly falseHints?: number | undefined;
  /** Receives one line for each message that a node sends. */
  readonly trace?: (line: string) => void;
}

const CHAOS = 1_500;
const SETTLE = 3_000;
const WATCH = 3_000;
const TICK_MS = 10;

export function runElection(run: ElectionRun): ElectionReport {
  const world = new ElectionWorld(run);
  for (let tick = 0; tick < CHAOS + SETTLE + WATCH; tick++) world.tick();
  return world.report();
}

interface Node {
  readonly index: number;
  readonly id: NodeId;
  boot: number;
  image: Image;
  readonly log: Entry[];
  turn: Turn;
}

interface InFlight {
  readonly from: Node;
  readonly boot: number;
  readonly to: number;
  readonly message: PaxosMessage;
}

class ElectionWorld {
  readonly #run: ElectionRun;
  readonly #prng: Prng;
  readonly #options = resolveCoreOptions();
  readonly #nodes: readonly Node[];
  readonly #arriving = new Map<number, InFlight[]>();
  #chaos: Links;
  #now = 0;
  #elections = 0;
  #campaigns = 0;
  #falseReports = 0;
  #lastElectedAt = 0;
  /** The counts when the topology had been fixed for `SETTLE` ticks. */
  #settled = { elections: 0, campaigns: 0 };

  constructor(run: ElectionRun) {
    this.#run = run;
    this.#prng = createPrng(run.seed);
    this.#chaos = run.links.map((row) => row.map(() => true));
    const ids = run.links.map((_, index) => (index + 1) as NodeId);
    const { image, entries } = genesisOf(
      ids.map((id) => ({ id, storageId: diskOf(id), role: "voter", address: "", prio: 0 })),
    );
    this.#nodes = ids.map((id, index) => {
      const node = { index, id, boot: 0, image, log: [...entries] };
      return Object.assign(node, { turn: this.#start(node) });
    });
  }

  tick(): void {
    if (this.#now < CHAOS) this.#makeChaos();
    if (this.#now === CHAOS + SETTLE) {
      this.#settled = { elections: this.#elections, campaigns: this.#campaigns };
    }
    for (const { from, boot, to, message } of this.#arriving.get(this.#now) ?? []) {
      const node = this.#nodes[to];
      if (node === undefined || boot !== from.boot || !this.#passes(from.index, to)) continue;
      node.turn.put({ type: "message", from: from.id, storageId: diskOf(from.id), boot, message });
      this.#turn(node);
    }
    this.#arriving.delete(this.#now);
    for (const node of this.#nodes) {
      this.#reportFalseLoss(node);
      node.turn.put({ type: "tick" });
      this.#turn(node);
    }
    this.#now += 1;
  }

  report(): ElectionReport {
    const quorum = Math.floor(this.#nodes.length / 2) + 1;
    const views = this.#nodes.map(({ turn }) => turn.replica.inspect());
    const at = (index: number, ballot: Ballot | undefined): boolean =>
      sameBallot(views[index]?.image.promised, ballot);
    const leaders = views.flatMap(({ role, happy, ballot }, index) => {
      const followers = this.#reached(index).filter((other) => at(other, ballot));
      return role === "leader" && happy && 1 + followers.length >= quorum ? [index] : [];
    });
    const [leader] = leaders;
    return {
      winnable: this.#nodes.some(({ index }) => 1 + this.#reached(index).length >= quorum),
      leaders: leaders.length,
      settledAfter: Math.max(0, this.#lastElectedAt - CHAOS),
      lateElections: this.#elections - this.#settled.elections,
      lateCampaigns: this.#campaigns - this.#settled.campaigns,
      falseReports: this.#falseReports,
      outside:
        leader === undefined
          ? 0
          : this.#reached(leader).filter((other) => !at(other, views[leader]?.ballot)).length,
    };
  }

  #start(node: Omit<Node, "turn">): Turn {
    node.boot += 1;
    // One run per entry is valid, although adjacent runs could be merged.
    const runs = node.log.map(({ slot, origin }) => ({ from: slot, origin }));
    return new Turn({
      recovered: {
        node: node.id,
        storageId: diskOf(node.id),
        boot: node.boot,
        image: node.image,
        runs,
        tail: node.log,
      },
      options: this.#options,
      random: createPrng(this.#prng.below(2 ** 32)),
      machine: { apply: (command) => command, capture: unused, stage: unused },
    });
  }

  #makeChaos(): void {
    const prng = this.#prng;
    if (prng.chance(0.01)) {
      this.#chaos = this.#chaos.map((row) =>
        row.map((up) => (prng.chance(0.3) ? prng.chance(0.5) : up)),
      );
    }
    const node = this.#nodes[prng.below(this.#nodes.length)];
    if (node !== undefined && prng.chance(0.002)) node.turn = this.#start(node);
  }

  /**
   * Sometimes reports that the leader's process has ended, although it runs. A cut link has no
   * connection that could be lost again.
   */
  #reportFalseLoss({ index, turn }: Node): void {
    const { falseHints = 0 } = this.#run;
    const leader = this.#nodes[(followed(turn.replica.state)?.node ?? 0) - 1];
    if (
      leader === undefined ||
      this.#now <= CHAOS + SETTLE ||
      !this.#prng.chance(falseHints / this.#options.heartbeatTicks) ||
      !this.#reached(index).includes(leader.index)
    ) {
      return;
    }
    this.#falseReports += 1;
    turn.put({ type: "connection-lost", peer: leader.id, boot: leader.boot });
  }

  #turn(node: Node): void {
    while (node.turn.hasWork) {
      const actions = node.turn.run(this.#now * TICK_MS);
      for (const event of actions.events) if (event.type === "role") this.#note(event.role);
      for (const { to, message } of actions.sends) {
        const at = this.#now + 1 + this.#prng.below(3);
        this.#run.trace?.(`${at} ${node.id} ${to} ${message.type}\n`);
        const arriving = this.#arriving.get(at) ?? [];
        arriving.push({ from: node, boot: node.boot, to: to - 1, message });
        this.#arriving.set(at, arriving);
      }
      if (actions.write !== undefined) write(node, actions.write);
      for (const request of actions.serve) {
        node.turn.put({
          type: "served",
          request,
          entries: node.log.slice(request.after, request.through),
        });
      }
    }
  }

  #note(role: "follower" | "candidate" | "leader"): void {
    if (role === "candidate") this.#campaigns += 1;
    if (role !== "leader") return;
    this.#elections += 1;
    this.#lastElectedAt = this.#now;
  }

  #passes(from: number, to: number): boolean {
    if (this.#now >= CHAOS) return this.#run.links[from]?.[to] ?? false;
    return (this.#chaos[from]?.[to] ?? false) && !this.#prng.chance(0.02);
  }

  /** The nodes that this one reaches in both directions, in the fixed topology. */
  #reached(index: number): readonly number[] {
    const { links } = this.#run;
    return links.flatMap((_, other) =>
      other !== index && links[index]?.[other] && links[other]?.[index] ? [other] : [],
    );
  }
}

/** Writes a batch immediately. */
function write(node: Node, { ops, image }: PersistBatch): void {
  for (const op of ops) {
    if (op.type === "install") unused();
    else if (op.type === "truncate") node.log.length = op.from - 1;
    else node.log.push(...op.entries);
  }
  node.image = image;
  node.turn.put({ type: "written" });
}

function diskOf(id: NodeId): string {
  return `disk-${id}`;
}

function unused(): never {
  throw new TypeError("this cluster has no snapshots");
}

function followed({ role }: ReplicaState): Ballot | undefined {
  return role.type === "follower" ? role.leader : undefined;
}
