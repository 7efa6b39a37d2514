/**
 * The nodes of one log test, the leadership that each of them reports, and the outcome of every
 * proposal.
 */
import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { decodeUtf8Strict, encodeUtf8 } from "../../lib/base/encoding/bytes.ts";
import { EPOCH_ZERO, type Epoch } from "../../lib/base/epoch.ts";
import { messageOf } from "../../lib/base/errors.ts";
import type { Leadership, ProposalOutcome, ReplicatedLog } from "../../log.ts";
import {
  type LogPower,
  type LogsUnderTest,
  type MakeLogs,
  MissingPower,
  requireMethod,
} from "./log-hooks.ts";
import { RecordingMachine, resultOf } from "./log-machine.ts";
import { assertOutcomes, type Proposal } from "./log-outcomes.ts";
import type { Waits } from "./waits.ts";

export type LogTest = readonly [
  name: string,
  body: (fixture: LogFixture) => Promise<void>,
  needs?: LogPower,
];

/** A node that reported itself as the leader, and its epoch. */
export interface ReportedLeader {
  readonly node: number;
  readonly epoch: Epoch;
}

interface ProposeOptions {
  /** @defaultValue a string that is unique among the proposals */
  readonly text?: string;
  readonly epoch?: Epoch;
  readonly signal?: AbortSignal;
}

/** One run of a node, from startup until it stops. */
interface RunningNode {
  readonly log: ReplicatedLog;
  readonly machine: RecordingMachine;
  /** The leadership that the node's log last reported. */
  leadership: Leadership | undefined;
  isOver: boolean;
}

export class LogFixture {
  /** Every leader that was reported, in order. */
  readonly leaders: ReportedLeader[] = [];
  /** Called when a machine has applied an entry, before its log receives the result. */
  onApplied: (text: string) => void = () => undefined;
  readonly #underTest: LogsUnderTest;
  readonly #machines: ReadonlyMap<number, RecordingMachine>;
  readonly #nodes: RunningNode[];
  readonly #proposals: Proposal[] = [];
  readonly #faults: string[];
  readonly #waits: Waits;
  /** Callbacks that wake the pending `until` calls. */
  readonly #waiting = new Set<() => void>();

  private constructor(
    underTest: LogsUnderTest,
    machines: ReadonlyMap<number, RecordingMachine>,
    faults: string[],
    waits: Waits,
  ) {
    this.#waits = waits;
    this.#underTest = waits.watch("hooks", underTest);
    this.#machines = machines;
    this.#faults = faults;
    this.#nodes = underTest.logs.map((log, node) => this.#begin(node, log));
  }

  static async open(make: MakeLogs, waits: Waits): Promise<LogFixture> {
    const machines = new Map<number, RecordingMachine>();
    const faults: string[] = [];
    let fixture: LogFixture | undefined;
    const underTest = await make((node) => {
      const machine = new RecordingMachine({
        onFault: (fault) => {
          faults.push(`node ${node}: ${fault}`);
          fixture?.onChange();
        },
        onApplied: (text) => {
          fixture?.onApplied(text);
          fixture?.onChange();
        },
      });
      machines.set(node, machine);
      return machine;
    });
    fixture = new LogFixture(underTest, machines, faults, waits);
    return fixture;
  }

  /** The number of nodes. */
  get size(): number {
    return this.#nodes.length;
  }

  /** @throws MissingPower */
  require(power: LogPower): void {
    const isProvided = power === "followers" ? this.size > 1 : this.#underTest[power];
    if (!isProvided) throw new MissingPower(power);
  }

  log(node: number): ReplicatedLog {
    return this.#node(node).log;
  }

  machine(node: number): RecordingMachine {
    return this.#node(node).machine;
  }

  /** The leadership that this node's log reported last. */
  leadershipAt(node: number): Leadership | undefined {
    return this.#node(node).leadership;
  }

  /** Returns all nodes except this one. */
  others(node: number): readonly number[] {
    return [...this.#nodes.keys()].filter((other) => other !== node);
  }

  /**
   * Waits until `find` returns a value. Calls it again whenever a node reports a leadership,
   * applies an entry or settles a proposal. Fails as soon as any node has broken a rule.
   * @param condition describes `find` in the report of a timeout
   */
  async until<T>(condition: string, find: () => T | undefined | false): Promise<T> {
    for (;;) {
      this.#assertFaultless();
      const found = find();
      if (found !== undefined && found !== false) return found;
      const changed = new Promise<void>((resolve) => {
        this.#waiting.add(resolve);
      });
      await this.#waits.track(condition, changed);
    }
  }

  /** Makes every pending `until` call check its condition again. */
  onChange(): void {
    for (const wake of this.#waiting) wake();
    this.#waiting.clear();
  }

  /** Waits for a leader with an epoch above `after`. */
  leader(after: Epoch = EPOCH_ZERO): Promise<ReportedLeader> {
    return this.until(`a node leads with an epoch above ${after}`, () => {
      const newest = this.#newestLeader();
      return newest !== undefined && newest.epoch > after && newest;
    });
  }

  propose(
    node: number,
    { text = `entry ${this.#proposals.length + 1}`, ...options }: ProposeOptions = {},
  ): Proposal {
    const running = this.#node(node);
    const proposal: Proposal = {
      node,
      text,
      outcome: undefined,
      settled: this.#settle(running, text, options),
    };
    this.#proposals.push(proposal);
    void proposal.settled.then((outcome) => {
      proposal.outcome ??= outcome;
      this.onChange();
    });
    return proposal;
  }

  hasProposed(text: string): boolean {
    return this.#proposals.some((proposal) => proposal.text === text);
  }

  /** Proposes at the current leader until one proposal is applied. */
  async applied(): Promise<Extract<ProposalOutcome, { type: "applied" }>> {
    for (;;) {
      const { node, epoch } = await this.leader();
      const proposal = this.propose(node);
      await this.until(
        `a proposal at node ${node} settles, or the leader changes`,
        () => proposal.outcome !== undefined || (this.#newestLeader()?.epoch ?? EPOCH_ZERO) > epoch,
      );
      if (proposal.outcome?.type === "applied") return proposal.outcome;
      await this.#waits.track("the leader applies a proposal", turn());
    }
  }

  /** Retries a barrier until it resolves. `ReplicatedLog.barrier` rejects without a quorum. */
  async barrier(node: number): Promise<void> {
    for (;;) {
      const shown = await this.log(node)
        .barrier()
        .then(
          () => true,
          () => false,
        );
      this.#assertFaultless();
      if (shown) return;
      await this.#waits.track(`a barrier at node ${node} resolves`, turn());
    }
  }

  async close(node: number): Promise<void> {
    await this.#underTest.close(node);
    this.#node(node).isOver = true;
  }

  /** Marks all nodes as stopped, after a command that makes their machines fail. */
  markAllStopped(): void {
    for (const running of this.#nodes) running.isOver = true;
  }

  /** @returns the next leader */
  async depose(): Promise<ReportedLeader> {
    return this.#successor(requireMethod(this.#underTest.depose, "depose"));
  }

  async isolate(node: number): Promise<void> {
    await requireMethod(this.#underTest.isolate, "isolate")(node);
  }

  async compact(node: number): Promise<void> {
    await requireMethod(this.#underTest.compact, "compact")(node);
  }

  async loseReply(node: number): Promise<void> {
    await requireMethod(this.#underTest.loseReply, "loseReply")(node);
  }

  async rejoin(node: number): Promise<void> {
    await requireMethod(this.#underTest.rejoin, "rejoin")(node);
  }

  /** @returns the next leader */
  async restart(nodes: readonly number[]): Promise<ReportedLeader> {
    const restart = requireMethod(this.#underTest.restart, "restart");
    return this.#successor(async () => {
      for (const node of nodes) this.#node(node).isOver = true;
      const logs = await restart(nodes);
      // D4. The outcome of a proposal whose process has stopped is unknown.
      for (const proposal of this.#proposals) {
        if (nodes.includes(proposal.node)) {
          proposal.outcome ??= { type: "unknown", reason: "closed" };
        }
      }
      for (const [index, node] of nodes.entries()) {
        const log = logs[index];
        assert.ok(
          log !== undefined,
          `restart() must return a log for each of ${nodes.length} nodes, but returned ${logs.length}`,
        );
        this.#nodes[node] = this.#begin(node, log);
      }
    });
  }

  /**
   * Waits until every proposal has settled and every node has caught up. Then checks that all nodes
   * applied the same entries and that each proposal's reported outcome is correct.
   */
  async agree(): Promise<void> {
    // "Proposal outcomes are final" needs no progress, which a stopped node may have ended.
    if (this.#nodes.every(({ isOver }) => !isOver)) {
      const open = this.#proposals.filter(({ outcome }) => outcome === undefined);
      // A log may learn that an entry was superseded only when another one is decided in its slot.
      for (let count = 0; count <= open.length; count++) await this.applied();
      await this.until("every proposal settles", () =>
        open.every(({ outcome }) => outcome !== undefined),
      );
      await Promise.all([...this.#nodes.keys()].map((node) => this.barrier(node)));
    }
    this.#assertFaultless();
    assertOutcomes(
      this.#nodes.map(({ machine }) => machine.entries),
      this.#proposals,
    );
  }

  async cleanUp(): Promise<void> {
    await this.#underTest.cleanUp();
  }

  #node(node: number): RunningNode {
    const running = this.#nodes[node];
    assert.ok(
      running !== undefined,
      `this test needs node ${node}, but there are ${this.size} nodes, numbered from 0`,
    );
    return running;
  }

  #begin(node: number, log: ReplicatedLog): RunningNode {
    const machine = this.#machines.get(node);
    assert.ok(
      machine !== undefined,
      `machineOf(${node}) must be called when node ${node} starts, but it was not`,
    );
    const running: RunningNode = {
      log: this.#waits.watch(`logs[${node}]`, log),
      machine,
      leadership: undefined,
      isOver: false,
    };
    // This subscription is always pending, so it would not explain a timeout.
    void this.#follow(node, log, running);
    return running;
  }

  async #follow(node: number, log: ReplicatedLog, running: RunningNode): Promise<void> {
    try {
      for await (const leadership of log.leadership()) {
        running.leadership = leadership;
        if (leadership.role === "leader") {
          this.#onLeader({ node, epoch: leadership.epoch });
          running.machine.ledEpoch = leadership.epoch;
        }
        this.onChange();
      }
    } catch (error) {
      this.#onFault(
        `node ${node}: leadership() must accept any number of subscribers and end without an error, but it failed with "${messageOf(error)}"`,
      );
    }
  }

  /** Checks that each epoch belongs to one node, and that a node's epochs increase. */
  #onLeader(leader: ReportedLeader): void {
    const { node, epoch } = leader;
    const own = this.leaders.findLast((earlier) => earlier.node === node);
    if (own !== undefined && own.epoch >= epoch) {
      this.#onFault(
        `epochs must rise, but node ${node} leads with epoch ${epoch} after epoch ${own.epoch}`,
      );
    }
    const other = this.leaders.find((earlier) => earlier.epoch === epoch);
    if (other !== undefined) {
      this.#onFault(
        `an epoch must belong to one leadership, but nodes ${other.node} and ${node} both report epoch ${epoch}`,
      );
    }
    this.leaders.push(leader);
  }

  #newestLeader(): ReportedLeader | undefined {
    let newest: ReportedLeader | undefined;
    for (const [node, { leadership, isOver }] of this.#nodes.entries()) {
      if (
        isOver ||
        leadership?.role !== "leader" ||
        (newest !== undefined && newest.epoch >= leadership.epoch)
      ) {
        continue;
      }
      newest = this.leaders.findLast((leader) => leader.node === node);
    }
    return newest;
  }

  /** @returns the first leader that is reported after `change` was called */
  async #successor(change: () => void | Promise<void>): Promise<ReportedLeader> {
    const { epoch: last } = await this.leader();
    const reported = this.leaders.length;
    await change();
    const next = await this.until("a new leader is reported", () => this.leaders[reported]);
    assert.ok(
      next.epoch > last,
      `epochs must rise, but node ${next.node} leads with epoch ${next.epoch} after epoch ${last}`,
    );
    return next;
  }

  async #settle(
    { log, machine }: RunningNode,
    text: string,
    options: Omit<ProposeOptions, "text">,
  ): Promise<ProposalOutcome> {
    let outcome: ProposalOutcome;
    try {
      outcome = await log.propose(encodeUtf8(text), options);
    } catch (error) {
      this.#onFault(
        `propose() must never reject for a valid command, but it rejected with "${messageOf(error)}"`,
      );
      return { type: "unknown", reason: "closed" };
    }
    if (outcome.type === "applied") this.#checkApplied(machine, text, outcome);
    return outcome;
  }

  /** Called as soon as `propose` reports the outcome: the entry must be applied here by then. */
  #checkApplied(
    machine: RecordingMachine,
    text: string,
    { slot, epoch, result }: Extract<ProposalOutcome, { type: "applied" }>,
  ): void {
    const index = machine.entries.findLastIndex((each) => each.slot === slot);
    const entry = machine.entries[index];
    const reported = `propose("${text}") reported entry ${slot}`;
    if (entry === undefined) {
      this.#onFault(`${reported} as applied, but this node has not applied that entry yet`);
    } else if (entry.text !== text) {
      this.#onFault(`${reported} as its own, but that entry is "${entry.text}"`);
    } else if (entry.epoch !== epoch) {
      this.#onFault(`${reported} with epoch ${epoch}, but that entry has epoch ${entry.epoch}`);
    } else if (decodeUtf8Strict(result) !== resultOf(index + 1, text)) {
      this.#onFault(
        `${reported} with the result "${decodeUtf8Strict(result)}", but apply() returned "${resultOf(index + 1, text)}" for it`,
      );
    }
  }

  #onFault(fault: string): void {
    this.#faults.push(fault);
    this.onChange();
  }

  /** Fails with the first fault, because later ones may be consequences of it. */
  #assertFaultless(): void {
    const [fault] = this.#faults;
    if (fault !== undefined) assert.fail(fault);
  }
}
