/** Runs one case on a new cluster, and checks every node after each round. */
import { types } from "node:util";
import { Caller } from "./caller.mts";
import { type Cluster, TestCluster } from "./loader.mts";
import type { Fault, Plan, Role, Round } from "./plans.mts";
import type { AnsweredCall, Subject } from "./subject.mts";

/** The time after which a round heals the cluster, even if calls are still waiting. */
const OUTAGE_MS_MAX = 5_000;
/** The time that a round allows for a leadership transfer. */
const HAND_OVER_MS = 100;
/** The time that a healed node has to answer a read. */
const READ_MS = 120_000;

/** The events and calls of a case, which are recorded while it runs. */
export class History {
  readonly events: string[] = [];
  readonly calls: AnsweredCall[] = [];
  /** The number of calls that were sent again after an unknown outcome. */
  repeated = 0;
  /** The number of rounds that ended with another leader. */
  failovers = 0;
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

  /** @throws Error if the invariant fails, a node stops with an error, or a call has no answer */
  static async run(subject: Subject, { seed, rounds }: Plan, history: History): Promise<void> {
    const cluster = await TestCluster.start({
      seed,
      machines: () => ({ machine: subject.loadMachine() }),
      core: { snapshotEntries: 10 },
    });
    try {
      const running = new Case(subject, cluster, history);
      for (const round of rounds) await running.#runRound(round);
    } finally {
      await cluster.end();
    }
  }

  async #runRound({ faults, requests }: Round): Promise<void> {
    const cluster = this.#cluster;
    const leader = await cluster.serves();
    const [follower = leader, other = leader] = cluster.ids.filter((id) => id !== leader);
    const nodes: Record<Role, number> = { leader, follower, "other follower": other };
    this.#note(`a round begins, and node ${leader} is the leader`);

    const injections = faults.map((fault) => this.#inject(fault, nodes));
    const pending = requests.map(async (request) => {
      const caller = new Caller(cluster, request, (event) => this.#note(event));
      await cluster.pass(request.atMs);
      return { caller, call: await caller.call(nodes[request.role]) };
    });
    const finished = Promise.allSettled([...injections, ...pending]);
    await Promise.race([finished, cluster.pass(OUTAGE_MS_MAX)]);
    await Promise.all(injections);
    await this.#heal();

    for (const { caller, call } of await Promise.all(pending)) {
      this.#history.calls.push(await caller.confirm(call));
      if (caller.hasRepeated) this.#history.repeated += 1;
    }
    this.#history.calls.sort((a, b) => a.answeredAt - b.answeredAt);
    for (const id of cluster.ids) await this.#checkNode(id);
    this.#checkFaults();
    if (cluster.leader !== leader) this.#history.failovers += 1;
  }

  async #inject(fault: Fault, nodes: Readonly<Record<Role, number>>): Promise<void> {
    const cluster = this.#cluster;
    await cluster.pass(fault.atMs);
    switch (fault.type) {
      case "hand-over":
        this.#note("the leader is asked to hand over");
        cluster.handOver();
        return cluster.pass(HAND_OVER_MS);
      case "kill":
        this.#note(`node ${nodes[fault.role]} is killed`);
        return cluster.kill(nodes[fault.role]);
      case "partition":
        this.#note(`node ${nodes[fault.role]} is cut off from its peers for ${fault.ms} ms`);
        cluster.partition(nodes[fault.role], fault.ms);
        return cluster.pass(fault.ms);
      case "failpoint":
        this.#note(`node ${nodes[fault.role]} is armed with ${fault.failure}@${fault.nth}`);
        return cluster.arm(nodes[fault.role], `${fault.failure}@${fault.nth}`);
    }
  }

  async #heal(): Promise<void> {
    for (const id of this.#cluster.ids) {
      if (!this.#cluster.isRunning(id)) this.#note(`node ${id} is restarted`);
    }
    await this.#cluster.heal();
    this.#note(`the cluster is healed, and node ${this.#cluster.leader} is the leader`);
  }

  async #checkNode(id: number): Promise<void> {
    this.#checkFaults();
    const check = ({ machine }: { machine: object }) => this.#checkInvariant(id, machine);
    await this.#cluster.node(id).read(check, { deadlineMs: READ_MS });
  }

  #checkInvariant(id: number, tables: object): void {
    const failed = `The invariant failed on node ${id}`;
    let verdict: unknown;
    try {
      verdict = this.#subject.invariant(tables, [...this.#history.calls]);
    } catch (cause) {
      throw new Error(`${failed}: ${cause instanceof Error ? cause.message : cause}`, { cause });
    }
    if (verdict === false) throw new Error(`${failed}: it returned false`);
    if (types.isPromise(verdict)) {
      verdict.catch(() => undefined);
      throw new Error("The invariant returned a promise, but must be synchronous");
    }
  }

  /** An injected kill is not listed in `faults`. */
  #checkFaults(): void {
    const { faults } = this.#cluster;
    if (faults.length > 0) throw new Error(`A node stopped with an error:\n${faults.join("\n")}`);
  }

  #note(event: string): void {
    this.#history.events.push(`${String(Math.round(this.#cluster.now)).padStart(7)} ms  ${event}`);
  }
}
