/** Plays the callers and the operator of one case, and checks what they are promised. */
import { expect } from "vitest";
import { messageOf } from "../../../../src/lib/base/errors.ts";
import type { Action, Case, Difference, Step, Target } from "./cases.ts";
import { Cluster, isUp, type Member, rethrowUnlessRefused, type Stop } from "./cluster.ts";
import { WITNESS_MS } from "./history.ts";
import { ORIGINAL, type Order, type Release } from "./ledger.ts";

const CALLER_PAUSE_MS = 60;
/** An idle leader witnesses an entry immediately, so the first step waits for the callers' load. */
const WARM_UP_MS = 20;
const RETRY_MS = 50;
const ATTEMPTS_MAX = 40;
const REPAIR_ROUNDS_MAX = 40;

/** The orders that only one of the two releases accepts. The last two disagree on every order. */
const DISPUTED: Readonly<Record<Difference, Omit<Order, "id">>> = {
  none: { cents: 5 },
  tightened: { cents: 5 },
  relaxed: { cents: 0 },
  "faulty snapshot": { cents: 100, hasCoupon: true },
  missing: { cents: 100 },
  "reused instance": { cents: 100 },
};

interface Receipt {
  readonly id: string;
  readonly number: number;
}

/** Returns the branches that the case has reached. */
export async function runCase(drawn: Case): Promise<ReadonlySet<string>> {
  const run = new Run(drawn);
  try {
    await run.play();
    run.check();
    return run.reached;
  } finally {
    await run.end();
  }
}

class Run {
  readonly reached = new Set<string>();
  readonly #drawn: Case;
  readonly #cluster: Cluster;
  readonly #receipts: Receipt[] = [];
  readonly #calls: Promise<unknown>[] = [];
  #orders = 0;
  #isCalling = true;
  #isEnded = false;

  constructor(drawn: Case) {
    this.#drawn = drawn;
    this.#cluster = new Cluster(drawn);
  }

  async play(): Promise<void> {
    const { callers, mixed, steps } = this.#drawn;
    await this.#cluster.form(ORIGINAL);
    await this.#order({ cents: 100, hasCoupon: true });
    if (mixed !== undefined) await this.#mixReleases();
    for (let count = 0; count < callers; count++) this.#calls.push(this.#keepCalling());
    await this.#cluster.sleep(WARM_UP_MS);
    for (const step of [...(mixed ?? []), ...steps]) await this.#take(step);
    this.#isCalling = false;
    await this.#repair();
    await Promise.all(this.#calls);
    await this.#issueLastInvoice();
  }

  check(): void {
    const { history, stops, members, world } = this.#cluster;
    if (world.lines.some(({ text }) => text === "a snapshot was installed")) {
      this.reached.add("install");
    }
    if (history.hasDispute) this.reached.add("dispute");
    for (const stop of stops) this.#checkStop(stop);
    if (this.#drawn.difference === "none") {
      expect(history.hasDispute, "equal releases disagree").toBe(false);
      expect(members.flatMap(({ node }) => node.status().problems)).toEqual([]);
      this.reached.add("healthy");
    }
    const limit = history.findLimit();
    if (limit === undefined) return this.#checkNumbers();
    this.reached.add("exempt").add(`exempt: ${limit}`);
    this.#checkLastNumber();
  }

  async end(): Promise<void> {
    this.#isCalling = false;
    this.#isEnded = true;
    for (const member of this.#cluster.members.filter(isUp)) this.#cluster.crash(member);
    await Promise.allSettled(this.#calls);
    this.#cluster.world.timers.freeze();
  }

  /** No limit allows a node to stop over an entry that it decided as the caller was told. */
  #checkStop({ life, error }: Stop): void {
    const description = `node ${life.id} stopped: ${messageOf(error)}`;
    expect(error, description).toMatchObject({ code: "TSO_WRONG_FORMAT" });
    const slot = life.stoppedOver ?? 0;
    const leader = this.#cluster.history.findLeader(slot);
    const answer = leader?.decisions.get(slot);
    expect(answer, `no leader answered the entry, but ${description}`).toBeDefined();
    const own = life.decisions.get(slot)?.number;
    expect(own, `it agrees with the answer, but ${description}`).not.toBe(answer?.number);
    this.reached.add(`stop: ${this.#drawn.difference}`);
    if (own !== undefined && answer?.number !== undefined) this.reached.add("stop: other numbers");
    this.reached.add(`stop: ${this.#drawn.nodes === 1 ? "one node" : "three nodes"}`);
    if (leader?.release.rule !== "original") this.reached.add("stop: the leader differs");
  }

  #checkNumbers(): void {
    const owners = new Map<number, string>();
    for (const { id, number } of this.#receipts) {
      expect(owners.get(number) ?? id, `the order that received ${number}`).toBe(id);
      owners.set(number, id);
    }
    for (const { life, ledger } of this.#cluster.members) {
      const changed = this.#receipts.filter(
        ({ id, number }) => ledger.invoices.get(id)?.number !== number,
      );
      expect(changed, `invoices that node ${life.id} has lost or renumbered`).toEqual([]);
      const numbers = [...ledger.invoices.values()].map(({ number }) => number);
      expect(numbers, `the sequence of node ${life.id}`).toEqual([...numbers.keys()]);
      expect(life.release.unverifiedThrough, "no release could start a node").toBeUndefined();
    }
  }

  /** Even within the limits, only `unverifiedThrough` lets a node run with other numbers. */
  #checkLastNumber(): void {
    const last = this.#receipts.at(-1);
    for (const { life, node, ledger } of this.#cluster.members) {
      if (last === undefined || ledger.invoices.get(last.id)?.number === last.number) continue;
      expect(life.release.unverifiedThrough, `node ${life.id} has other numbers`).toBeDefined();
      expect(node.status().problems, `the problems of node ${life.id}`).not.toEqual([]);
      this.reached.add("warning");
    }
  }

  /** Sends new orders, invalid ones, and repetitions of those that have an invoice. */
  async #keepCalling(): Promise<void> {
    for (let count = 1; this.#isCalling; count++) {
      const repeated = count % 4 === 0 ? this.#receipts.at(-1 - (count % 7)) : undefined;
      await this.#order({ cents: count % 5 === 0 ? -1 : 100 }, repeated?.id);
      await this.#cluster.sleep(CALLER_PAUSE_MS);
    }
  }

  /** @returns whether the order has an invoice. */
  async #order(content: Omit<Order, "id">, id = `order-${this.#orders++}`): Promise<boolean> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX && !this.#isEnded; attempt++) {
      const answer = await this.#cluster.send(Object.assign({ id }, content));
      if (answer.type === "invoice") this.#receipts.push({ id, number: answer.number });
      if (answer.type !== "retry") return answer.type === "invoice";
      await this.#cluster.sleep(RETRY_MS);
    }
    return false;
  }

  /** Waits for the answer only as long as an election takes, because there may be no majority. */
  #orderDisputed(): Promise<unknown> {
    const call = this.#order(DISPUTED[this.#drawn.difference]);
    this.#calls.push(call);
    return Promise.race([call, this.#cluster.sleep(1_500)]);
  }

  /** A snapshot lets a release start without `check`, but would overwrite a reused instance. */
  async #mixReleases(): Promise<void> {
    const [member] = this.#select("follower");
    if (member === undefined) return;
    await this.#cluster.sleep(WITNESS_MS);
    if (this.#drawn.difference !== "reused instance") {
      await member.node.snapshot({ deadlineMs: 3_000 });
    }
    await this.#cluster.close(member);
    await this.#restart(member, "different");
    await this.#cluster.sleep(WITNESS_MS);
  }

  async #take({ orderBeforeMs, backup, action }: Step): Promise<void> {
    const cluster = this.#cluster;
    const answered = orderBeforeMs === undefined ? undefined : this.#orderDisputed();
    if (orderBeforeMs !== "in flight") await answered;
    const waitMs = orderBeforeMs === "in flight" ? this.#drawn.delayMaxMs : (orderBeforeMs ?? 100);
    await cluster.sleep(waitMs);
    for (const member of backup ? this.#select(backup) : []) cluster.requestSnapshot(member);
    await this.#act(action);
  }

  async #act(action: Action): Promise<void> {
    const cluster = this.#cluster;
    if (action.type === "repair") return this.#repair();
    const targets = this.#select(action.target);
    switch (action.type) {
      case "snapshot":
        for (const member of targets) cluster.requestSnapshot(member);
        return cluster.sleep(2 * WITNESS_MS);
      case "transfer":
        return this.#transfer(action.target === "leader" ? undefined : targets[0]);
      case "cut off":
        for (const { life } of targets) cluster.setCutOff(life.id, true);
        if (action.forMs === undefined) return;
        await cluster.sleep(action.forMs);
        for (const { life } of targets) cluster.setCutOff(life.id, false);
        return;
      case "restart":
        if (action.how === "close") await this.#close(targets);
        else for (const member of targets) cluster.crash(member);
        if (action.downMs === undefined) return;
        await cluster.sleep(action.downMs);
        for (const member of targets) await this.#restart(member, action.release);
    }
  }

  async #close(targets: readonly Member[]): Promise<void> {
    const { leader } = this.#cluster;
    if (leader !== undefined && targets.includes(leader)) this.#loadLeader("close");
    await Promise.all(targets.map((member) => this.#cluster.close(member)));
  }

  async #transfer(to: Member | undefined): Promise<void> {
    const { leader, history } = this.#cluster;
    if (leader === undefined) return;
    this.#loadLeader("transfer");
    const outcome = await leader.node.transferLeadership({ to: to?.node.node });
    if (outcome.type === "transferred" && outcome.leader !== leader.life.id) {
      history.onTransferred(leader.life);
    }
  }

  /** Puts an order in flight, which the callers' pauses would otherwise make unlikely. */
  #loadLeader(before: "close" | "transfer"): void {
    this.#calls.push(this.#order({ cents: 100 }));
    if (this.#cluster.inFlight > 0) this.reached.add(`${before} under load`);
  }

  #restart(member: Member, which: "same" | "different" | "original"): Promise<void> {
    const { difference } = this.#drawn;
    const { id, release } = member.life;
    if (which === "same") return this.#cluster.start(id, release);
    if (which === "original" || difference === "none") return this.#cluster.start(id, ORIGINAL);
    if (difference === "reused instance") return this.#cluster.start(id, ORIGINAL, member.ledger);
    return this.#cluster.start(id, { rule: difference });
  }

  #select(target: Target): readonly Member[] {
    const running = this.#cluster.members.filter(isUp);
    if (target === "all" || this.#drawn.nodes === 1) return running;
    const leader = this.#cluster.leader ?? running[0];
    const followers = running.filter((member) => member !== leader);
    const member = { leader, follower: followers[0], "other follower": followers.at(-1) }[target];
    return member === undefined ? [] : [member];
  }

  /** Returns when all nodes have caught up, and have then kept running for long enough to compare. */
  async #repair(): Promise<void> {
    const cluster = this.#cluster;
    for (const id of cluster.world.ids) cluster.setCutOff(id, false);
    const attempts = new Map<number, number>();
    for (let round = 0; round < REPAIR_ROUNDS_MAX; round++) {
      for (const member of cluster.members) {
        const { id } = member.life;
        if (member.phase === "down") await this.#restart(member, "same");
        if (member.phase !== "stopped") continue;
        const attempt = attempts.get(id) ?? 0;
        attempts.set(id, attempt + 1);
        await cluster.start(id, this.#chooseRemedy(member, attempt));
      }
      const { members } = cluster;
      if (await this.#catchUp(members)) {
        await cluster.sleep(WITNESS_MS);
        if (await this.#catchUp(members)) return;
      }
      await cluster.sleep(2 * RETRY_MS);
    }
    const errors = cluster.stops.map(({ life, error }) => `${life.id}: ${messageOf(error)}`);
    throw new Error(`the remedy did not end the outage:\n${errors.slice(-3).join("\n")}`);
  }

  async #catchUp(members: readonly Member[]): Promise<boolean> {
    try {
      await Promise.all(members.map(({ node }) => node.barrier()));
    } catch (error) {
      rethrowUnlessRefused(error);
      return false;
    }
    return members.every(isUp);
  }

  /**
   * The remedy is the release of the leader that answered the disputed entry. No single rule
   * reproduces a log in which different releases have answered, or one with a faulty snapshot. The
   * guide's way out is then `unverifiedThrough`, which would excuse every number, so this operator
   * first tries a release that decides each old entry as it was answered.
   */
  #chooseRemedy({ life }: Member, attempt: number): Release {
    const { history } = this.#cluster;
    const release = history.findLeader(life.stoppedOver ?? 0)?.release ?? ORIGINAL;
    if (attempt === 0) return release;
    const hasOneRule = history.lives.every(
      (each) => each.answeredThrough === 0 || each.release.rule === "original",
    );
    if (hasOneRule && history.findLimit() === undefined) return release;
    this.reached.add("no release reproduces the log");
    const pinned = history.listAnswers();
    if (attempt < 4) return { rule: release.rule, pinned };
    if (attempt === 4) return { rule: release.rule, unverifiedThrough: Math.max(...pinned.keys()) };
    // Replicas that differ stop again at the next number, so the guide has the operator stop all
    // calls and restore one of them. This operator cannot restore, and excuses the later entries.
    this.reached.add("the replicas need a repair");
    return { rule: release.rule, unverifiedThrough: Number.MAX_SAFE_INTEGER };
  }

  /** The number of a new invoice shows where each node's sequence continues. */
  async #issueLastInvoice(): Promise<void> {
    for (let round = 0; round < REPAIR_ROUNDS_MAX; round++) {
      const { leader } = this.#cluster;
      if (leader?.life.release.rule === "missing") {
        await this.#cluster.close(leader);
        await this.#restart(leader, "original");
      }
      await this.#repair();
      if (await this.#order({ cents: 100 })) return this.#repair();
    }
    throw new Error("the repaired cluster issues no invoice");
  }
}
