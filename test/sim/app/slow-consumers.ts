/**
 * The consumers of the applications' property, and what their users must observe:
 *
 * - `email` has no `rebuild`, and receives every change in order, however far it lags.
 * - `copy` has a `rebuild`. It ends up complete, and never stops a sale.
 * - A sale is refused only for a large backlog of `email`, by name, and that backlog is bounded.
 * - A handler's own commands are always accepted.
 * - No consumer sees a claim, a repeated call, or a call that has stored only its claim.
 * - The feed returns to its declared size.
 */
import { expect } from "vitest";
import {
  type AppNode,
  type Change,
  type Consumer,
  type ConsumerContext,
  defineMachine,
  OracleError,
  type State,
  table,
} from "../../../src/app/index.ts";
import type { TestCluster } from "../../../src/testing/index.ts";
import type { Reached } from "../../support/reached.ts";

const RETENTION_BYTES = 16_000;
export const MAX_STATE_BYTES = 240_000;
/** The documented limit of a backlog. */
const LIMIT_BYTES = MAX_STATE_BYTES / 4;
/** Each large sale overwrites the previous note, so that it enlarges only the feed. */
const NOTE_BYTES = 4_000;
const RECOVERY_MS = 30_000;

const state = { sales: table<number, true>(), last: table<"note" | "sent", string>() };
const options = {
  state,
  feed: { retentionBytes: RETENTION_BYTES },
  commands: {
    sell({ sales, last }: State<typeof state>, bytes: number) {
      sales.set(sales.size + 1, true);
      last.set("note", "x".repeat(bytes));
      return sales.size;
    },
    markSent: ({ last }: State<typeof state>, sale: number) => last.set("sent", `${sale}`),
    count: ({ sales }: State<typeof state>) => sales.size,
  },
};
const previous = defineMachine(options);
export const RELEASES = {
  1: { till: previous },
  2: { till: defineMachine({ ...options, version: 2, previous, migrate: () => undefined }) },
};
type Release = (typeof RELEASES)[1];
type Node = AppNode<Release>;
type Name = "email" | "copy";

export const MARKS = [
  "a feed that grew",
  "a refusal at the limit",
  "a handler's own command at the limit",
  "a copy that lags by more than the limit",
];

export class SlowConsumers {
  /** The node that has last run the handler of `email`. */
  runner = 1;
  readonly #cluster: TestCluster<Release>;
  readonly #reached: Reached;
  readonly #marksSent: boolean;
  readonly #violations: string[] = [];
  readonly #emails = new Map<number, { readonly node: Node; readonly consumer: Consumer }>();
  readonly #copying = new WeakSet<Node>();
  /** The copy has every sale up to `through`, and has scanned the rows of `version`. */
  readonly #copy = { through: 0, version: 0, rebuilds: 0 };
  /** The sale that each delivery has last handled. */
  readonly #previous = new WeakMap<AbortSignal, number>();
  #from: "now" | "start" = "now";
  /** The highest sale for which `email` has finished. */
  #handled = 0;
  #busy: AbortSignal | undefined;
  #stalled: Name | undefined;
  #isHanging = false;
  #isAtLimit = false;
  #failures = 0;
  #claims = 0;

  constructor(cluster: TestCluster<Release>, reached: Reached, marksSent: boolean) {
    this.#cluster = cluster;
    this.#reached = reached;
    this.#marksSent = marksSent;
  }

  /**
   * "A consumer sees every change, in order": until "now" is stored, a restart chooses a later
   * point. A node that stops before that warns the user to pass "start".
   */
  beginAtStart(): void {
    this.#from = "start";
  }

  async subscribe(id: number): Promise<void> {
    const cluster = this.#cluster;
    const node = await cluster.until("a restart", () => cluster.isRunning(id) && cluster.node(id));
    if (this.#emails.get(id)?.node === node) return;
    const consumer = node.consume(
      "till",
      "email",
      (change, context) => this.#sendEmail(id, node, change, context),
      { from: this.#from, migrations: "skip" },
    );
    this.#emails.set(id, { node, consumer });
    if (!this.#copying.has(node)) this.#subscribeCopy(node);
  }

  /** Makes a sale, and returns its number unless it fails. */
  sell(id: number, bytes = 0): Promise<number | undefined> {
    return this.#sell(this.#cluster.node(id), bytes);
  }

  /** Stalls a consumer until `resume`, and makes large sales until one is refused. */
  async stall(name: Name, sales: number): Promise<void> {
    const cluster = this.#cluster;
    // Only a stored cursor holds the feed, and a refusal must not stem from an earlier backlog.
    await this.catchUp();
    this.#stalled = name;
    let bytes = 0;
    for (let count = 0; count < sales; count++) {
      const id = cluster.ids.filter((each) => cluster.isRunning(each)).at(count % 2 ? -1 : 0) ?? 1;
      const sale = await this.sell(id, NOTE_BYTES);
      if (name === "copy") {
        expect(sale, "a consumer with rebuild stops no sale").toBeDefined();
        await cluster.until("email has caught up", () => this.#handled >= Number(sale));
      }
      if (sale === undefined) break;
      bytes += NOTE_BYTES;
    }
    if (name === "copy") {
      if (bytes > LIMIT_BYTES) this.#reached.note("a copy that lags by more than the limit");
      return;
    }
    expect(bytes, "a backlog is bounded").toBeLessThanOrEqual(LIMIT_BYTES + 2 * NOTE_BYTES);
    if (bytes > RETENTION_BYTES) this.#reached.note("a feed that grew");
    if (bytes === sales * NOTE_BYTES) return;
    expect(bytes, "a sale is refused only near the limit").toBeGreaterThan(LIMIT_BYTES / 2);
    this.#reached.note("a refusal at the limit");
    this.#isAtLimit = true;
  }

  resume(): void {
    this.#stalled = undefined;
  }

  failTwice(): void {
    this.#failures = 2;
  }

  /** Lets the handler of `email` ignore its signal forever, and then restarts that consumer. */
  async hang(): Promise<void> {
    this.#isHanging = true;
    await this.#cluster.pass(100);
    this.#isHanging = false;
    const stuck = this.runner;
    await this.#emails.get(stuck)?.consumer.close();
    this.#emails.delete(stuck);
    await this.subscribe(stuck);
  }

  /** Starts the consumers on node 1. The copy may have sales that the restore has discarded. */
  async continueRestored(): Promise<void> {
    const sales = await this.#cluster.node(1).read(({ till }) => till.sales.size);
    this.#copy.through = Math.min(this.#copy.through, sales);
    this.resume();
    await this.subscribe(1);
  }

  /** Checks that both consumers catch up with a healthy cluster in time. */
  async check(version: number): Promise<void> {
    const cluster = this.#cluster;
    const copy = this.#copy;
    const recoveredBy = cluster.now + RECOVERY_MS;
    const probe = await this.catchUp();
    while (copy.through < probe || copy.version !== version) {
      expect(cluster.now, "the copy recovers").toBeLessThan(recoveredBy);
      await cluster.pass(500);
    }
    const node = cluster.node(await cluster.serves());
    const last = await this.#sell(node, 0);
    await cluster.pass(2_000);
    expect([...this.#violations, ...cluster.faults]).toEqual([]);
    expect({ email: this.#handled, copy: copy.through }).toEqual({ email: last, copy: last });
    const current = { lag: 0, error: undefined };
    expect(node.status().machines[0]?.consumers).toMatchObject([current, current]);
    const { catalog } = node.parts.application.machines.get("till")?.machine.state ?? {};
    expect(catalog?.feed?.retentionBytes, "the feed shrinks again").toBe(RETENTION_BYTES);
  }

  /** Waits until `email` has handled a new sale, and returns that. */
  async catchUp(): Promise<number> {
    const cluster = this.#cluster;
    const recoveredBy = cluster.now + RECOVERY_MS;
    let probe: number | undefined;
    while (probe === undefined || this.#handled < probe) {
      expect(this.#violations).toEqual([]);
      const leader = await cluster.serves();
      const { problems } = cluster.node(leader).status();
      expect(cluster.now, `email recovers: ${problems}`).toBeLessThan(recoveredBy);
      probe ??= await this.sell(leader);
      await cluster.pass(250);
    }
    return probe;
  }

  /** Every other sale has a claim, and is followed by its repeat and by a claim without writes. */
  async #sell(node: Node, bytes: number): Promise<number | undefined> {
    const { sell, count } = node.machines.till;
    const claim = `sale ${++this.#claims}`;
    try {
      if (this.#claims % 2 === 0) return await sell(bytes);
      const sale = await sell(bytes, { claim });
      await Promise.allSettled([sell(bytes, { claim }), count(undefined, { claim: `${claim}?` })]);
      return sale;
    } catch (error) {
      const isOverloaded = error instanceof OracleError && error.code === "TSO_OVERLOADED";
      if (isOverloaded && !error.message.includes("email")) this.#violations.push(error.message);
      return undefined;
    }
  }

  async #sendEmail(
    id: number,
    node: Node,
    change: Change<typeof state>,
    { signal }: ConsumerContext,
  ): Promise<void> {
    const sale = this.#readSale(change);
    if (sale === undefined) return;
    if (this.#busy?.aborted === false) this.#violations.push(`${sale} overlaps another change`);
    if (sale > this.#handled + 1) this.#violations.push(`${sale} skips ${this.#handled + 1}`);
    if (sale !== (this.#previous.get(signal) ?? sale - 1) + 1) {
      this.#violations.push(`${sale} is out of order`);
    }
    this.runner = id;
    if (this.#failures > 0 && this.#failures-- > 0) throw new Error("the mail server is down");
    this.#busy = signal;
    try {
      await (this.#isHanging ? new Promise(() => undefined) : this.#cluster.pass(40));
      await this.#waitWhileStalled("email", signal);
      if (this.#marksSent) await this.#markSent(node, sale, signal);
    } finally {
      if (this.#busy === signal) this.#busy = undefined;
    }
    signal.throwIfAborted();
    this.#previous.set(signal, sale);
    this.#handled = Math.max(this.#handled, sale);
  }

  async #markSent(node: Node, sale: number, signal: AbortSignal): Promise<void> {
    await node.machines.till.markSent(sale, { signal }).catch((error) => {
      if (error.code === "TSO_OVERLOADED") this.#violations.push(`markSent: ${error.message}`);
      throw error;
    });
    if (this.#isAtLimit) this.#reached.note("a handler's own command at the limit");
    this.#isAtLimit = false;
  }

  /** The copy's rebuilds are slow, and every other one fails. */
  #subscribeCopy(node: Node): void {
    const copy = this.#copy;
    const add = (sale: number) => {
      if (sale > copy.through + 1) this.#violations.push(`the copy skips ${copy.through + 1}`);
      copy.through = Math.max(copy.through, sale);
    };
    const handle = async (change: Change<typeof state>, { signal }: ConsumerContext) => {
      await this.#waitWhileStalled("copy", signal);
      add(this.#readSale(change) ?? 0);
    };
    this.#copying.add(node);
    node.consume("till", "copy", handle, {
      rebuild: async (scan) => {
        const version = node.status().machines[0]?.version ?? 0;
        // This sale follows the scan, so the copy can receive it only through its handler.
        await Promise.all([this.#sell(node, 0), this.#cluster.pass(200)]);
        if (++copy.rebuilds % 2 === 1) throw new Error("the database is down");
        for await (const [sale] of scan.entries("sales")) add(sale);
        copy.version = Math.max(copy.version, version);
      },
    });
  }

  async #waitWhileStalled(name: Name, signal: AbortSignal): Promise<void> {
    while (this.#stalled === name && !signal.aborted) await this.#cluster.pass(100);
    signal.throwIfAborted();
  }

  /** Returns the sale of a change, if it is one. A change must have only its command's rows. */
  #readSale({ command, writes }: Change<typeof state>): number | undefined {
    const found = `${command} writes ${writes.map(({ table }) => table).sort()}`;
    if (found !== "sell writes last,sales" && found !== "markSent writes last") {
      this.#violations.push(found);
    }
    return writes.flatMap((write) => (write.table === "sales" ? write.key : []))[0];
  }
}
