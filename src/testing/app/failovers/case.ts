/** Runs one case on a new cluster, and checks every node after each round. */
import { messageOf } from "../../../lib/base/errors.ts";
import { unreachable } from "../../../lib/base/invariant.ts";
import { checkSynchronous } from "../../../machine/transaction.ts";
import type { Machine, ReadonlyState } from "../../../machine/types.ts";
import { TestCluster } from "../test-cluster.ts";
import { Caller, type Cluster } from "./caller.ts";
import type { History } from "./history.ts";
import type { Inputs } from "./inputs.ts";
import type { MachineSupply } from "./machine-supply.ts";
import type { Options } from "./options.ts";
import type { Fault, Plan, Request, Role, Round } from "./plans.ts";

/** The machine under test, with its inputs and its rules. */
export interface Subject {
  readonly supply: MachineSupply;
  readonly inputs: Inputs;
  readonly invariant: Options["invariant"];
  readonly isStrict: boolean;
  readonly startDate: Date | undefined;
}

const NODES = 3;
/** The time after which a round heals the cluster, even if calls are still waiting. */
const OUTAGE_MS_MAX = 5_000;
/** The time that a round allows for a leadership transfer. */
const HAND_OVER_MS = 100;
/** The time in which a failing node reports its error. */
const STOP_MS = 100;
/** The time that a healed node has to answer a read. */
const READ_MS = 120_000;

/** Returns how often a case can start a node. Each fault kills at most one. */
export function countStarts({ rounds }: Plan): number {
  return NODES + rounds.flatMap(({ faults }) => faults).length;
}

export class Case {
  readonly #subject: Subject;
  readonly #cluster: Cluster;
  readonly #history: History;

  private constructor(subject: Subject, cluster: Cluster, history: History) {
    this.#subject = subject;
    this.#cluster = cluster;
    this.#history = history;
  }

  /**
   * The supply must hold `countStarts(plan)` copies of the machine.
   * @throws Error if the invariant fails, a command throws, a node stops or a call has no answer
   */
  static async run(subject: Subject, { seed, rounds }: Plan, history: History): Promise<void> {
    const cluster = await TestCluster.start({
      seed,
      nodes: NODES,
      startDate: subject.startDate,
      machines: () => ({ machine: subject.supply.take() }),
      core: { snapshotEntries: 10 },
    });
    const running = new Case(subject, cluster, history);
    try {
      for (const round of rounds) await running.#runRound(round);
    } catch (error) {
      // A node that is stopping explains more than the timeout or the failed read that it causes.
      await cluster.pass(STOP_MS);
      running.#checkFaults();
      throw error;
    } finally {
      // Any fault has been reported, and an error of `end` would replace that report.
      cluster.faults.length = 0;
      await cluster.end();
    }
  }

  async #runRound({ faults, requests }: Round): Promise<void> {
    const cluster = this.#cluster;
    const leader = await cluster.serves();
    const [follower = leader, other = leader] = cluster.ids.filter((id) => id !== leader);
    const nodes: Record<Role, number> = { leader, follower, "other follower": other };
    this.#history.rounds += 1;
    this.#note(`a round begins, and node ${leader} is the leader`);

    const injections = faults.map((fault) => this.#inject(fault, nodes[fault.role]));
    const calls = requests.map((request) => this.#call(request, nodes[request.role]));
    const finished = Promise.allSettled([...injections, ...calls]);
    await Promise.race([finished, cluster.pass(OUTAGE_MS_MAX)]);
    await Promise.all(injections);
    await this.#heal();
    // No caller may be left running if another has failed.
    await finished;
    for (const caller of await Promise.all(calls)) await caller?.confirm();

    this.#checkExceptions();
    for (const id of cluster.ids) await this.#checkNode(id);
    this.#checkFaults();
    if (cluster.leader !== leader) this.#history.failovers += 1;
  }

  async #call(request: Request, node: number): Promise<Caller | undefined> {
    const { id, seed, atMs } = request;
    await this.#cluster.pass(atMs);
    const drawn = await this.#subject.inputs.draw(seed, { id, calls: this.#history.calls });
    if (drawn === undefined) return undefined;
    const caller = new Caller(this.#cluster, this.#history, request, drawn);
    await caller.call(node);
    return caller;
  }

  async #inject(fault: Fault, node: number): Promise<void> {
    const cluster = this.#cluster;
    await cluster.pass(fault.atMs);
    switch (fault.type) {
      case "hand-over":
        this.#note("the leader is asked to hand over");
        cluster.handOver();
        return cluster.pass(HAND_OVER_MS);
      case "kill":
        this.#note(`node ${node} is killed`);
        return cluster.kill(node);
      case "partition":
        this.#note(`node ${node} is cut off from its peers for ${fault.ms} ms`);
        cluster.partition(node, fault.ms);
        return cluster.pass(fault.ms);
      case "failpoint":
        this.#note(`node ${node} is armed with ${fault.failure}`);
        return cluster.arm(node, fault.failure);
      default:
        return unreachable(fault);
    }
  }

  async #heal(): Promise<void> {
    this.#checkFaults();
    for (const id of this.#cluster.ids) {
      if (!this.#cluster.isRunning(id)) this.#note(`node ${id} is restarted`);
    }
    await this.#cluster.heal();
    this.#note(`the cluster is healed, and node ${this.#cluster.leader} is the leader`);
  }

  async #checkNode(id: number): Promise<void> {
    this.#checkFaults();
    await this.#cluster
      .node(id)
      .read(({ machine }) => this.#checkInvariant(id, machine), { deadlineMs: READ_MS });
  }

  #checkInvariant(id: number, tables: ReadonlyState<Machine["state"]>): void {
    const failed = `The invariant failed on node ${id}`;
    let verdict: unknown;
    try {
      verdict = this.#subject.invariant(tables, [...this.#history.calls]);
    } catch (cause) {
      throw new Error(`${failed}: ${messageOf(cause)}`, { cause });
    }
    checkSynchronous("the invariant", verdict);
    if (verdict === false) throw new Error(`${failed}: it returned false.`);
  }

  #checkExceptions(): void {
    const [first] = this.#history.exceptions;
    if (first === undefined || !this.#subject.isStrict) return;
    const { id, error } = first;
    throw new Error(
      `The command of ${id} threw an exception: ${error.detail}\nIf it is meant to reject this call, use tx.refuse, or pass { strict: false }.`,
      { cause: error.cause ?? error },
    );
  }

  /** An injected kill is not listed in `faults`. Later entries usually follow from the first. */
  #checkFaults(): void {
    const [first] = this.#cluster.faults;
    if (first !== undefined) throw new Error(`A node stopped with an error: ${first}`);
  }

  #note(event: string): void {
    this.#history.note(this.#cluster.now, event);
  }
}
