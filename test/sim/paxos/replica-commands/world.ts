import { slot } from "../../../../src/lib/base/ids.ts";
import type { Input } from "../../../../src/paxos/core/model/effects.ts";
import type { Actions, TurnInput } from "../../../../src/paxos/turn/actions.ts";
import type { Turn } from "../../../../src/paxos/turn/turn.ts";
import {
  type ClusterNode,
  inputOf,
  type Job,
  PaxosCluster,
  type Waiting,
} from "../../../support/paxos/paxos-cluster.ts";
import { Callers } from "./callers.ts";
import { Checker } from "./checker.ts";
import { Dice } from "./dice.ts";
import { listMoments, type Moment, TRANSITIONS } from "./moments.ts";
import { Network } from "./network.ts";
import { must, type Request } from "./rules/watched.ts";
import { type Habit, resolveOptions, type Setup } from "./setup.ts";
import { Trace } from "./trace.ts";
import { WrongDisks } from "./wrong-disks.ts";

/** A node, by its ID or by its state when the step runs. */
export type Who =
  number | "the leader" | "a deposed leader" | "the node furthest behind" | "the latest victim";

/** More hops than most exchanges need to finish. */
export const ALL_HOPS = 60;

const IS_TRANSITION: ReadonlySet<Moment> = new Set(TRANSITIONS);
/** After these, the log on the disk has other entries than the log in memory. */
const REPLACEMENTS: ReadonlySet<Moment> = new Set(["truncates its log", "receives a snapshot"]);

export class World {
  readonly cluster: PaxosCluster;
  readonly checker: Checker;
  readonly network: Network;
  readonly callers: Callers;
  readonly habits: Set<Habit>;
  readonly dice = new Dice();
  readonly trace = new Trace();
  readonly wrongDisks = new WrongDisks();
  /** What happens to the next node that reaches each moment. */
  readonly traps = new Map<Moment, (node: ClusterNode) => void>();
  /** The queues of jobs that make no progress. A restart replaces a node's queues. */
  readonly stalledJobs = new Set<Job[] | undefined>();
  /** The node that has suffered the latest fault. */
  victim = 1;
  /** The callbacks to run before the next turn. */
  readonly #due: (() => void)[] = [];
  /** The inputs of the current turn, and the promise and configuration before it. */
  #step: { inputs: readonly Input[]; promised?: unknown; configuration?: unknown } = { inputs: [] };
  /** Takes the place of the habit `eager-snapshots`. */
  #wantsSnapshot: ((node: ClusterNode) => boolean) | undefined;
  #hops = 0;
  /** By node, the first hop in which its disk may finish a write. */
  readonly #writesFrom: number[] = [];

  constructor(setup: Setup) {
    const { voters, learners, joiners } = setup.members;
    const nodes = voters + learners + joiners;
    const options = resolveOptions(setup);
    this.habits = new Set(setup.habits);
    this.checker = new Checker(options);
    this.network = new Network(this.habits, this.dice);
    this.callers = new Callers((node, request) => this.#submit(node, request), this.dice, nodes);
    this.cluster = new PaxosCluster({
      nodes,
      roles: [...Array(voters).fill("voter"), ...Array(learners).fill("learner")],
      options,
      observer: {
        started: (node, turn) => this.#onStarted(node, turn),
        stepping: (node, inputs) => this.#onStepping(node, inputs),
        turned: (node, actions) => this.#onTurned(node, actions),
        applied: (node, at, payload) => this.checker.onApplied(node, at, payload),
        written: (node) => {
          this.wrongDisks.onWritten(node);
          this.checker.onWritten(node);
        },
      },
      send: (waiting) => {
        if (!this.wrongDisks.isLost(waiting)) this.network.send(waiting);
      },
    });
  }

  get nodes(): readonly ClusterNode[] {
    return this.cluster.nodes;
  }

  /** The node that has led under the highest ballot, even if it has stopped since. */
  get leader(): ClusterNode {
    return this.find(this.checker.history.chosen.newest?.leader?.node ?? 1);
  }

  /** An ID beyond the last node means the last node. */
  find(who: Who): ClusterNode {
    const { nodes } = this;
    if (who === "the leader") return this.leader;
    if (who === "the latest victim") return this.find(this.victim);
    if (who === "a deposed leader") {
      return (
        nodes.find((node) => node !== this.leader && node.turn?.replica.leading) ?? this.leader
      );
    }
    if (who === "the node furthest behind") {
      const progress = ({ turn }: ClusterNode) => turn?.replica.decidedThrough ?? Infinity;
      return nodes.reduce((a, b) => (progress(a) < progress(b) ? a : b));
    }
    const node = nodes[Math.min(who, nodes.length) - 1];
    must(node !== undefined, "node IDs begin at 1");
    return node;
  }

  findAll(group: readonly Who[]): ClusterNode[] {
    return group.map((who) => this.find(who));
  }

  listOthers(...group: readonly ClusterNode[]): ClusterNode[] {
    return this.nodes.filter((node) => !group.includes(node));
  }

  /** Picks a running voter outside the group, or else the leader. */
  pickVoterOutside(group: readonly ClusterNode[]): ClusterNode {
    const voters = this.nodes.filter(
      (node) => !group.includes(node) && node.turn?.replica.state.voters.includes(node.id),
    );
    return this.dice.pick(voters) ?? this.leader;
  }

  /** Runs hops until nothing is left to do. */
  flow(hops = ALL_HOPS): void {
    this.#runDue();
    for (const node of this.nodes) if (node.turn?.hasWork) this.cluster.put(node);
    for (let hop = 0; hop < hops; hop++) {
      this.#hops += 1;
      for (const waiting of this.network.takeHop()) {
        if (this.network.admits(waiting)) this.deliver(waiting);
        this.#runDue();
      }
      const busy = this.nodes.filter((node) => this.#advance(node));
      if (busy.length === 0 && this.network.inFlight.length === 0) return;
    }
  }

  /** Lets time pass, with everything delivered and written that the faults allow. */
  wait(ticks: number): void {
    this.waitUntil(ticks, () => false);
  }

  /** Lets up to `ticks` pass on the clocks of `nodes`. @returns whether `isDone` became true */
  waitUntil(ticks: number, isDone: () => boolean, nodes = this.nodes): boolean {
    for (let tick = 0; tick < ticks && !isDone(); tick++) {
      for (const node of nodes) this.cluster.tick(node);
      this.flow();
    }
    return isDone();
  }

  /**
   * Runs `work` while `nodes` take snapshots up to the slot `last`, and no later ones. Each of their
   * turns applies one entry, so that a snapshot can end among entries that were decided together.
   */
  takeSnapshotsThrough(last: number, nodes: readonly ClusterNode[], work: () => void): void {
    for (const node of nodes) node.late = true;
    this.#wantsSnapshot = (node) => nodes.includes(node) && (node.turn?.appliedThrough ?? 0) < last;
    work();
    this.#wantsSnapshot = undefined;
    for (const node of nodes) node.late = this.habits.has("interrupted-applying");
  }

  deliver(waiting: Waiting): void {
    const node = this.find(waiting.to);
    // A separate turn for each heartbeat would be most of a case's cost.
    if ("readSeq" in waiting.message) node.turn?.put(inputOf(waiting));
    else this.put(node, inputOf(waiting));
  }

  /** Delivers one earlier message of each type, even across a partition or a restart. */
  echo(node: ClusterNode): void {
    for (const waiting of this.network.recall(node.id)) this.deliver(waiting);
  }

  put(node: ClusterNode, input: TurnInput): void {
    if (this.habits.has("batched-inputs")) node.turn?.put(input);
    else this.cluster.put(node, input);
  }

  #submit(node: ClusterNode, request: Request): void {
    if (this.wrongDisks.has(node)) return;
    this.checker.onRequest(node, request);
    this.put(node, request);
  }

  /** A peer may have sent this request at any time since it learned of that entry (C2). */
  #requestFacts(node: ClusterNode): void {
    const peer = this.pickVoterOutside([node]);
    const { storageId, boot, image } = peer.disk;
    const after = this.checker.history.chosen.at(slot(1 + this.dice.below(image.decidedThrough)));
    if (after === undefined || peer === node) return;
    const message = {
      type: "fetch-request",
      id: { boot, count: 0 },
      kind: "facts",
      after: after.slot,
      afterOrigin: after.origin,
      maxBytes: 1_000_000,
    } as const;
    this.deliver({ from: peer.id, storageId, boot, to: node.id, message });
  }

  /** @returns whether the node had anything to do */
  #advance(node: ClusterNode): boolean {
    if (node.turn === undefined) return false;
    const isWriting =
      node.writing !== undefined && !node.held && !this.wrongDisks.isRolledBack(node);
    const hasWork = node.turn.hasWork && !node.frozen;
    if (isWriting && this.#isWriteDue(node)) this.cluster.persist(node);
    else if (hasWork) this.cluster.put(node);
    this.#runDue();
    const hadReads = this.#runJobs(node, "logReads");
    const hadSnapshotWork = this.#runJobs(node, "snapshots");
    return hasWork || isWriting || hadReads || hadSnapshotWork;
  }

  #isWriteDue({ id, disk }: ClusterNode): boolean {
    const writeHops = this.habits.has("slow-disks") ? 1 + ((id + disk.boot) % 5) : 1;
    return this.#hops % writeHops === 0 && this.#hops >= (this.#writesFrom[id] ?? 0);
  }

  /** @returns whether the queue had jobs that could run */
  #runJobs(node: ClusterNode, queue: "logReads" | "snapshots"): boolean {
    if (!this.#hasJobs(node, queue)) return false;
    let left = this.habits.has("slow-jobs") ? this.dice.below(3) : Infinity;
    if (this.#wantsSnapshot !== undefined) left = this.#storeDecided(node) ? 1 : 0;
    for (; left > 0 && this.#hasJobs(node, queue); left--) {
      node.jobs?.[queue].shift()?.();
      this.#runDue();
    }
    return true;
  }

  /** A snapshot counts only once the disk shows its entries as decided, which takes a tick. */
  #storeDecided(node: ClusterNode): boolean {
    if (node.disk.image.decidedThrough >= (node.turn?.appliedThrough ?? 0)) return true;
    if (node.writing === undefined) this.cluster.tick(node);
    return false;
  }

  #hasJobs({ turn, jobs }: ClusterNode, queue: "logReads" | "snapshots"): boolean {
    return (
      turn !== undefined &&
      jobs !== undefined &&
      jobs[queue].length > 0 &&
      !this.stalledJobs.has(jobs[queue])
    );
  }

  #runDue(): void {
    while (this.#due.length > 0) this.#due.shift()?.();
  }

  #onStarted(node: ClusterNode, turn: Turn): void {
    node.late = this.habits.has("interrupted-applying");
    node.readsLittle = this.habits.has("short-reads");
    node.jobs = { logReads: [], snapshots: [] };
    this.checker.onStarted(node, turn, !this.wrongDisks.has(node));
    this.#reach(node, "starts");
  }

  #onStepping({ id, turn }: ClusterNode, inputs: readonly Input[]): void {
    const state = turn?.replica.state;
    this.#step = { inputs, promised: state?.promised, configuration: state?.configuration };
    this.trace.onStep(id, inputs);
  }

  #onTurned(node: ClusterNode, actions: Actions): void {
    const before = this.#step;
    this.trace.onTurned(actions);
    this.checker.onTurn(node, actions, before.inputs);
    if (node.turn === undefined || actions.fence !== undefined || this.wrongDisks.has(node)) return;
    if (this.#wantsSnapshot?.(node) ?? this.habits.has("eager-snapshots")) node.turn.wantSnapshot();
    if (actions.leadership?.role === "leader") {
      this.callers.onLeadership(node, actions.leadership.epoch);
    }
    for (const moment of listMoments(actions)) this.#reach(node, moment);
    const { promised, configuration } = node.turn.replica.state;
    if (promised !== before.promised) this.#reach(node, "raises its promise");
    if (configuration === before.configuration) return;
    this.#reach(node, "activates a configuration");
    for (const joiner of configuration.members.map(({ id }) => this.find(id))) {
      if (joiner.disk.boot > 0) continue;
      joiner.disk.introduction = configuration;
      this.cluster.start(joiner);
    }
  }

  #reach(node: ClusterNode, moment: Moment): void {
    if (IS_TRANSITION.has(moment)) this.#onTransition(node);
    if (REPLACEMENTS.has(moment) && this.habits.has("eager-peers")) {
      this.#due.push(() => this.#requestFacts(node));
    }
    const trap = this.traps.get(moment);
    if (trap === undefined) return;
    this.traps.delete(moment);
    this.#due.push(() => trap(node));
  }

  #onTransition(node: ClusterNode): void {
    const strikes = (habit: Habit, oneIn: number) =>
      this.habits.has(habit) && this.dice.isOneIn(oneIn);
    if (strikes("eager-callers", 2)) this.#due.push(() => this.callers.hurry(node));
    if (strikes("echoes", 4)) this.#due.push(() => this.echo(node));
    if (strikes("hesitant-disks", 3)) this.#writesFrom[node.id] = this.#hops + 6;
    if (strikes("hasty-clocks", 6)) {
      this.#due.push(() => this.cluster.tick(this.dice.isOneIn(2) ? node : this.leader));
    }
  }
}
