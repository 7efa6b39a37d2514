/**
 * Three nodes serve on a shared log, through pauses, repeated appends and takeovers. The other writer
 * edits and deletes its entries, the log may suffer further damage, and all nodes are then killed.
 */
import assert from "node:assert/strict";
import { defineMachine, embedMachines, table } from "../../../../src/app/index.ts";
import { type Body, decodeRecord, isRecord } from "../../../../src/backends/host-log/record.ts";
import type { Progress } from "../../../../src/backends/host-log/replica.ts";
import { decodeSnapshot } from "../../../../src/backends/host-log/snapshot-format.ts";
import { isEffectsFrame } from "../../../../src/envelope/frame.ts";
import { invariant } from "../../../../src/lib/base/invariant.ts";
import type { Prng } from "../../../../src/lib/base/prng.ts";
import { ERASURES, erase, saveAtEvent } from "../../../support/host-log/erasures.ts";
import { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { Hosts, Journal } from "../../../support/host-log/hosts.ts";

/** Only the other writer's entries change. */
export const ERASED = ["old entries", "own entry", "newest entry", "live entries"] as const;
/** In addition, the log or the application breaks its contract. */
export const BROKEN = ["lost records", "lost bid", "two histories", "shared series"] as const;
export type Damage = (typeof ERASED)[number] | (typeof BROKEN)[number];

export interface Outcome {
  /** The acknowledged invoices that the recovered ledger lacks. */
  readonly lost: readonly string[];
  /** The rows and receipts that contradict an answer. */
  readonly wrong: readonly string[];
  /** The rows that do not continue one chain of orders. */
  readonly mixed: readonly string[];
  /** The orders that another machine records as invoiced, although the ledger lacks them. */
  readonly unbilled: readonly string[];
  /** Whether the first number after the recovery was already in use. */
  readonly isRepeated: boolean;
  /** Whether the log lacks the last record of the snapshot's leader, and a bid comes next. */
  readonly isUnanchored: boolean;
  /** Whether the log has lost the last record of a leader, and still has a later bid. */
  readonly lacksLastRecord: boolean;
  readonly report: string;
}

const OPTIONS = { electionTimeoutMs: 400, deadlineMs: 1_500 };
const ignore = () => undefined;

/** Each row names the previous order, so that a mixture of two histories can be detected. */
const ledger = defineMachine({
  sharedSequences: ["*"],
  state: { rows: table<string, { order: string; after: string }>(), last: table<number, string>() },
  commands: {
    issue({ rows, last }, { order, key }: { order: string; key: string }, tx) {
      const id = `${key}#${tx.nextNumber(key, { first: 1n })}`;
      rows.set(id, { order, after: last.get(0) ?? "" });
      last.set(0, order);
      return id;
    },
  },
});

/** Records an order once it has its invoice, as a consumer's cursor does. */
const shop = defineMachine({
  state: { invoiced: table<string, boolean>() },
  commands: { markInvoiced: ({ invoiced }, order: string) => void invoiced.set(order, true) },
});

export async function simulateSharedLog(
  damage: Damage,
  seed: number,
  isConsecutive: boolean,
): Promise<Outcome> {
  using hosts = new Hosts({ seed, isConsecutive });
  const site = new Site(hosts, damage);
  await site.serveUntilKilled();
  const newest = await hosts.replaceStorage();
  const snapshot = site.witness ?? newest;
  const { progress } = decodeSnapshot(snapshot);
  const isUnanchored = lacksAnchor(hosts, progress);
  const undamaged = listRecords(hosts, progress.position);
  damageLog(hosts, damage, progress.position);
  const lacksLastRecord = damage === "lost records" && hasLostLastRecord(hosts, undamaged);

  const { machine, oracle } = embedMachines({ ledger, shop, journal: new Journal() });
  const { fullReport } = await hosts.recover({
    ...OPTIONS,
    machine,
    oracle,
    snapshot,
    sequences: site.listNextValues(),
    allowUnlistedKeys: true,
    allowOutdatedSnapshot: true,
    hostEntriesFrom: site.witness === undefined ? progress.position + 1 : hosts.log.last + 1,
  });
  const audited = await site.audit();
  assert.deepEqual(site.failures, [], "no node stops on an intact log");
  return { ...audited, isUnanchored, lacksLastRecord, report: fullReport.join("\n") };
}

type Node = Awaited<ReturnType<Site["start"]>>;

/** A number that a caller has received. */
interface Answer {
  /** The sequence and the number, such as `"a#7"`. */
  readonly id: string;
  readonly order: string;
  readonly kind: "invoice" | "receipt" | "block";
}

class Site {
  /** A backup from within a tail that the log has lost. */
  witness: Uint8Array | undefined;
  /** The errors that have stopped nodes, unless they report a change that did occur. */
  readonly failures: unknown[] = [];
  readonly #hosts: Hosts;
  readonly #damage: Damage;
  readonly #partBytes: number | undefined;
  readonly #keys = ["a"];
  readonly #answers: Answer[] = [];
  #nodes: Node[] = [];
  #orders = 0;
  /** Whether the log has changed or lost an entry before the recovery. */
  #isLogChanged = false;

  constructor(hosts: Hosts, damage: Damage) {
    this.#hosts = hosts;
    this.#damage = damage;
    this.#partBytes = hosts.prng.pick([undefined, undefined, 90]);
    if (hosts.prng.chance(0.7)) hosts.backend = { ...hosts.backend, trim: async () => undefined };
  }

  async start(init = false) {
    const process = new FaultyProcess(this.#hosts);
    const host = await this.#hosts.startEmbedded(
      { ledger, shop },
      { ...OPTIONS, init, backend: process },
      { timers: process.timers, partBytes: this.#partBytes },
    );
    host.done.catch((error: unknown) => {
      // "A host's log applies each entry once": nodes stop when they notice that it has changed.
      const isNoticed = this.#isLogChanged && String(error).includes("TSO_STORAGE");
      if (!isNoticed) this.failures.push(error);
    });
    return { process, ...host };
  }

  async serveUntilKilled(): Promise<void> {
    const hosts = this.#hosts;
    const { prng } = hosts;
    this.#nodes = [await this.start(true), await this.start(), await this.start()];
    await hosts.pass(300);
    await this.#serve(5);
    if (this.#damage === "own entry") {
      await hosts.backend.trim(await saveAtEvent(hosts, this.#findLeader().log));
    } else if (prng.chance(0.5)) {
      await this.#findLeader().log.compact();
    }
    if (this.#damage === "two histories") {
      await this.#serve(25);
      await this.#forkHistory();
    } else {
      for (const { process } of this.#nodes) process.isFaulty = prng.chance(0.3);
      await this.#serveWithFaults(25);
    }
    if (this.#damage === "newest entry") {
      await hosts.write("event");
      await hosts.pass(prng.pick([10, 60]));
      this.#eraseNewestEvent();
      await this.#serveWithFaults(5);
      await hosts.pass(1_500);
    }
    await hosts.pass(prng.pick([0, 10, 300]));
    this.#killAll();
    // Requests in flight still arrive.
    await hosts.pass(6_000);
  }

  /** Returns what an operator finds in the callers' records. */
  listNextValues(): Record<string, bigint> {
    const sequences: Record<string, bigint> = {};
    for (const { id } of this.#answers) {
      const [key = "", number = ""] = id.split("#");
      if (BigInt(number) >= (sequences[key] ?? 0n)) sequences[key] = BigInt(number) + 1n;
    }
    return sequences;
  }

  /** Compares a node that starts after the recovery with what the callers were told. */
  async audit() {
    const answers = this.#answers;
    this.#isLogChanged = false;
    const { app, journal } = await this.start();
    const rows = await app.read((views) =>
      [...views.ledger.rows.entries()].map(([id, { order, after }]) => ({ id, order, after })),
    );
    const invoiced = await app.read((views) => [...views.shop.invoiced.keys()]);
    const receipts = journal.lines
      .filter(({ number }) => number !== undefined)
      .map(({ number, text }) => ({ id: `receipts#${number}`, order: text }));
    const next = await app.machines.ledger.issue({ order: "next", key: "a" });
    const invoices = answers.filter(({ kind }) => kind === "invoice");
    const isStored = (wanted: string) => rows.some(({ id }) => id === wanted);
    const breaksChain = (row: (typeof rows)[number]) =>
      rows.some((each) => each !== row && each.after === row.after) ||
      (row.after !== "" && !rows.some(({ order }) => order === row.after));
    return {
      lost: invoices.map(({ id }) => id).filter((id) => !isStored(id)),
      wrong: [...rows, ...receipts].filter((row) => this.#contradicts(row)).map(({ id }) => id),
      mixed: rows.filter(breaksChain).map(({ id }) => id),
      unbilled: invoiced.filter((order) => !rows.some((row) => row.order === order)),
      isRepeated: isStored(next) || answers.some(({ id }) => id === next),
    };
  }

  /**
   * An order has one number. A number has one order, unless two histories have both issued it,
   * which "A host's log applies each entry once" allows on a log that is not durable.
   */
  #contradicts({ id, order }: Omit<Answer, "kind">): boolean {
    return this.#answers.some((answer) =>
      answer.order === order
        ? answer.id !== id
        : answer.id === id && this.#damage !== "two histories",
    );
  }

  async #serve(steps: number): Promise<void> {
    const hosts = this.#hosts;
    for (let step = 0; step < steps; step++) {
      this.#call();
      if (hosts.prng.chance(0.5)) await hosts.write("event");
      await hosts.pass(hosts.prng.pick([0, 3, 10, 40]));
    }
  }

  async #serveWithFaults(steps: number): Promise<void> {
    const { prng } = this.#hosts;
    for (let step = 0; step < steps; step++) {
      await this.#serve(1);
      if (this.#damage === "live entries" && prng.chance(0.1)) this.#eraseNewestEvent();
      if (!prng.chance(0.15)) continue;
      const fault = prng.pick(["lead", "lead", "cut", "pause"] as const);
      if (fault === "lead") {
        pickFrom(prng, this.#nodes).log.lead().catch(ignore);
      } else {
        this.#findLeader().process[fault](prng.pick([50, 700, 1_700]));
        await this.#hosts.pass(prng.pick([0, 700]));
      }
    }
  }

  /** Orders an invoice, and sometimes makes the calls that come between the rounds. */
  #call(): void {
    const { prng } = this.#hosts;
    const leader = this.#findLeader();
    const { serving } = leader.server;
    const key = pickFrom(prng, this.#keys);
    const order = `order ${++this.#orders}`;
    const { app } = prng.chance(0.5) ? leader : pickFrom(prng, this.#nodes);
    app.machines.ledger
      .issue({ order, key })
      .then((id) => this.#answers.push({ id, order, kind: "invoice" }))
      .then(() => app.machines.shop.markInvoiced(order))
      .catch(ignore);
    if (prng.chance(0.2)) {
      const receipt = `receipt for ${order}`;
      void leader.issue(receipt).then((outcome) => {
        if (outcome.type !== "applied") return;
        const id = `receipts#${Buffer.from(outcome.result)}`;
        this.#answers.push({ id, order: receipt, kind: "receipt" });
      });
    }
    if (prng.chance(0.04)) {
      void serving.initSequence("b", 4711n).then(({ ok }) => {
        // After a failure, a later attempt can void a round, as any other user of its series can.
        if (ok || this.#damage === "shared series") this.#keys.push("b");
      });
    }
    if (this.#damage === "shared series" && prng.chance(0.3)) {
      void serving.getBlocks([{ key, count: 1 }]).then((result) => {
        if (!result.ok) return;
        const id = `${key}#${result.value.starts[0]}`;
        this.#answers.push({ id, order: `block after ${order}`, kind: "block" });
      });
    }
  }

  /** The log loses its tail unnoticed, another node continues, and lost records then arrive again. */
  async #forkHistory(): Promise<void> {
    const hosts = this.#hosts;
    const { prng, log } = hosts;
    await hosts.pass(100);
    const kept = log.last;
    if (prng.chance(0.5)) await this.#replaceNodes();
    await this.#serve(1 + prng.below(6));
    await hosts.pass(50);
    if (prng.chance(0.5)) this.witness = await this.#findLeader().log.backup();
    await this.#serve(prng.below(8));
    this.#killAll();
    await hosts.pass(50);
    const lost = log.entries.filter(({ position, bytes }) => position > kept && isRecord(bytes));
    const reusesPositions = hosts.backend.isConsecutive === true || prng.chance(0.3);
    log.loseAfter(kept, { reusesPositions });
    this.#isLogChanged = true;
    await this.#replaceNodes();
    await this.#serve(1 + prng.below(8));
    for (const { bytes } of lost.slice(prng.below(lost.length + 1))) {
      await hosts.backend.append(bytes);
    }
  }

  async #replaceNodes(): Promise<void> {
    this.#killAll();
    await this.#hosts.pass(20);
    const node = await this.start();
    this.#nodes = [node];
    await node.log.lead();
  }

  #killAll(): void {
    for (const { process } of this.#nodes) process.pause(Number.POSITIVE_INFINITY);
  }

  #findLeader(): Node {
    const leader = this.#nodes.find(({ log }) => log.status().role === "leader");
    return leader ?? pickFrom(this.#hosts.prng, this.#nodes);
  }

  #eraseNewestEvent(): void {
    const { log, prng } = this.#hosts;
    const newest = log.entries.findLast(({ bytes }) => !isRecord(bytes));
    if (newest === undefined) return;
    erase(log, newest.position, prng.pick(ERASURES));
    this.#isLogChanged = true;
  }
}

function damageLog(hosts: Hosts, damage: Damage, snapshotPosition: number): void {
  const { log, prng } = hosts;
  const share = prng.pick([0.1, 0.5, 1]);
  for (const { position } of log.entries.filter(({ bytes }) => !isRecord(bytes))) {
    const isOwn = damage === "own entry" && position === snapshotPosition;
    if (isOwn || prng.chance(share)) erase(log, position, prng.pick(ERASURES));
  }
  const later = listRecords(hosts, snapshotPosition);
  const withCommands = later.filter(({ body }) => listCommands(body).length > 0);
  if (damage === "shared series" && prng.chance(0.5)) {
    // The records that have voided rounds are among these.
    const takers = withCommands.filter(({ body }) => !listCommands(body).some(isEffectsFrame));
    for (const { position } of takers.slice(1)) erase(log, position, "deletion");
  }
  const bids = later.filter(({ body }) => body.type === "bid");
  if (damage === "lost bid" && bids.length > 0) {
    erase(log, pickFrom(prng, bids).position, "deletion");
  }
  if (damage === "lost records" && withCommands.length > 0) {
    const first = pickFrom(prng, withCommands).position;
    const at = log.entries.findIndex(({ position }) => position === first);
    log.entries.splice(at, prng.pick([1, 1, 6]));
  }
}

function lacksAnchor(hosts: Hosts, { position, leader }: Progress): boolean {
  if (hosts.log.entries.some((entry) => entry.position === leader?.position)) return false;
  const types = listRecords(hosts, position).map(({ body }) => body.type);
  return types.find((type) => type === "bid" || type === "commands") === "bid";
}

function hasLostLastRecord(hosts: Hosts, undamaged: ReturnType<typeof listRecords>): boolean {
  const remaining = listRecords(hosts, 0);
  const lost = undamaged.findLast(
    ({ position, body }) =>
      body.type === "commands" && !remaining.some((each) => each.position === position),
  );
  if (lost === undefined) return false;
  const next = remaining.find(
    ({ position, writer, body }) =>
      position > lost.position &&
      (body.type === "bid" || (body.type === "commands" && writer === lost.writer)),
  );
  return next?.body.type === "bid";
}

function listRecords({ log }: Hosts, after: number) {
  return log.entries
    .filter(({ position, bytes }) => position > after && isRecord(bytes))
    .map(({ position, bytes }) => ({ position, ...decodeRecord(bytes) }));
}

function listCommands(body: Body): readonly Uint8Array[] {
  return body.type === "commands" ? body.commands : [];
}

function pickFrom<T>(prng: Prng, [first, ...rest]: readonly T[]): T {
  invariant(first !== undefined, "a choice has an option");
  return prng.pick([first, ...rest]);
}
