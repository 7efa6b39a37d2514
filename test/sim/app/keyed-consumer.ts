/**
 * A consumer with `concurrency` and `orderBy` on every node, and what its user must observe:
 *
 * - Every change is handled, and the stored cursor never passes one that is unfinished.
 * - A change begins only after the earlier ones with its key have finished, and overlaps none.
 * - No more than `concurrency` changes run on a node.
 * - A stuck key delays no other one, and a rebuild follows all changes before its migration.
 */
import { expect } from "vitest";
import {
  type AppNode,
  type Change,
  type Consumer,
  type ConsumerContext,
  defineMachine,
  type State,
  table,
} from "../../../src/app/index.ts";
import type { Prng } from "../../../src/lib/base/prng.ts";
import { parseCursor } from "../../../src/machine/feed.ts";
import type { TestCluster } from "../../../src/testing/index.ts";
import type { Reached } from "../../support/reached.ts";

const SMALL_FEED_BYTES = 1_500;
const state = { orders: table<number, number>() };
const options = {
  state,
  commands: {
    order: ({ orders }: State<typeof state>, customer: number) => {
      orders.set(orders.size + 1, customer);
      return orders.size;
    },
    count: ({ orders }: State<typeof state>) => orders.size,
  },
};
/** A small feed has room for about ten orders. */
export function createShops(hasSmallFeed: boolean) {
  const sized = { ...options, feed: hasSmallFeed ? { retentionBytes: SMALL_FEED_BYTES } : {} };
  const previous = defineMachine(sized);
  return {
    1: { shop: previous },
    2: { shop: defineMachine({ ...sized, version: 2, previous, migrate: () => undefined }) },
  };
}
type Shop = ReturnType<typeof createShops>[1];

export const KEYED_MARKS = [
  "all places are taken",
  "a change passes a failing one",
  "a change passes a slow one",
  "a finished change is repeated by the next node",
  "a retry of orderBy",
  "a rebuild after a migration",
  "a rebuild after the feed has overtaken the consumer",
  "a handover while the feed has grown",
  "a handover while several changes run",
];

export interface Draw {
  readonly concurrency: number;
  readonly customers: number;
  readonly rebuilds: boolean;
  readonly hasSmallFeed: boolean;
}

export class KeyedConsumer {
  /** The node that has last run the handler. */
  runner = 1;
  /** How many more times `orderBy` throws. */
  keyFailures = 0;
  readonly #cluster: TestCluster<Shop>;
  readonly #draw: Draw;
  readonly #prng: Prng;
  readonly #reached: Reached;
  readonly #violations: string[] = [];
  readonly #consumers = new Map<number, { node: AppNode<Shop>; consumer: Consumer }>();
  readonly #finished = new Set<number>();
  readonly #running = new Set<{ customer: number; signal: AbortSignal }>();
  /** The orders that each delivery has finished. */
  readonly #finishedBy = new WeakMap<AbortSignal, Set<number>>();
  /** The customer and the position in the feed of each order, as another reader sees them. */
  readonly #orders = new Map<number, { customer: number; position: number }>();
  /** For each order, the highest stored cursor that was seen while it was the first unfinished one. */
  readonly #cursors = new Map<number, number>();
  readonly #begun: { order: number; unfinished: number[] }[] = [];
  #stuck: "fails" | "is slow" | undefined;
  #claims = 0;
  #rebuilds = 0;

  constructor(cluster: TestCluster<Shop>, draw: Draw, prng: Prng, reached: Reached) {
    this.#cluster = cluster;
    this.#draw = draw;
    this.#prng = prng;
    this.#reached = reached;
  }

  async subscribe(id: number): Promise<void> {
    const cluster = this.#cluster;
    const node = await cluster.until("a restart", () => cluster.isRunning(id) && cluster.node(id));
    if (this.#consumers.get(id)?.node === node) return;
    const consumer = node.consume("shop", "email", (...args) => this.#handle(id, ...args), {
      concurrency: this.#draw.concurrency,
      orderBy: (change) => this.#findKey(change),
      from: "start",
      ...(this.#draw.rebuilds
        ? {
            rebuild: (scan, { signal }) =>
              this.#rebuild(scan.entries("orders"), node.status().machines[0]?.version, signal),
          }
        : { migrations: "skip" }),
    });
    this.#consumers.set(id, { node, consumer });
  }

  /** Closes the consumer on a node that keeps running, and starts it again. */
  async handOver(id: number): Promise<void> {
    const { machine } = this.#cluster.node(id).parts.application.machines.get("shop") ?? {};
    const retentionBytes = machine?.state.catalog.feed?.retentionBytes ?? 0;
    if (this.#draw.hasSmallFeed && retentionBytes > SMALL_FEED_BYTES) {
      this.#reached.note("a handover while the feed has grown");
    }
    if (this.#running.size > 1) this.#reached.note("a handover while several changes run");
    await this.#consumers.get(id)?.consumer.close();
    this.#consumers.delete(id);
    await this.pass(1_000);
    await this.subscribe(id);
  }

  /** Some orders are followed by a call that stores only its claim, which no handler sees. */
  async order(id: number, customer = this.#prng.below(this.#draw.customers)) {
    const { order, count } = this.#cluster.node(id).machines.shop;
    const placed = order(customer).catch(() => undefined);
    if (this.#prng.chance(0.3)) {
      await count(undefined, { claim: `count ${++this.#claims}` }).catch(() => undefined);
    }
    return placed;
  }

  /** Places half of the orders in a burst, and the others while earlier ones are being handled. */
  placeOrders(id: number, count: number) {
    const place = async (_: unknown, at: number) => {
      await this.#cluster.pass(at % 2 === 0 ? 0 : this.#prng.below(1_500));
      return this.#cluster.isRunning(id) ? this.order(id) : undefined;
    };
    return Promise.all(Array.from({ length: count }, place));
  }

  /** Lets the changes of customer 0 get stuck until `resume`, and checks that later ones pass. */
  async stick(how: "fails" | "is slow"): Promise<void> {
    await this.catchUp();
    // Nothing may pass a change whose key is unknown.
    this.keyFailures = 0;
    this.#stuck = how;
    const leader = await this.#cluster.serves();
    await Promise.all([this.order(leader, 0), this.order(leader, 0)]);
    if (how === "is slow" && this.#draw.concurrency === 1) return;
    const others = await Promise.all([1, 2, 1].map((customer) => this.order(leader, customer)));
    await this.#until("other keys pass a stuck one", () =>
      others.every((order) => order === undefined || this.#finished.has(order)),
    );
    this.#reached.note(`a change passes a ${how === "fails" ? "failing" : "slow"} one`);
  }

  resume(): void {
    this.#stuck = undefined;
  }

  /** Waits until every order has been handled, and the stored cursor says so. */
  async catchUp(): Promise<void> {
    const node = this.#cluster.node(await this.#cluster.serves());
    const count = await node.read(({ shop }) => shop.orders.size);
    await this.#until("every change is handled", () => {
      const [{ lag, error } = { lag: 1, error: "" }] = node.status().machines[0]?.consumers ?? [];
      return this.#firstUnfinished > count && lag === 0 && error === undefined;
    });
  }

  async pass(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 100) {
      await this.#cluster.pass(Math.min(left, 100));
      this.#observeCursors();
    }
  }

  async check(): Promise<void> {
    await this.catchUp();
    const node = this.#cluster.node(await this.#cluster.serves());
    const customers = new Map(await node.read(({ shop }) => [...shop.orders.entries()]));
    for (const { order, unfinished } of this.#begun) {
      const overtaken = unfinished.filter((each) => customers.get(each) === customers.get(order));
      expect(overtaken, `order ${order} overtakes earlier ones of its key`).toEqual([]);
    }
    for (const [order, cursor] of this.#cursors) {
      const { position = Number.POSITIVE_INFINITY } = this.#orders.get(order) ?? {};
      expect(cursor, `the cursor passes the unfinished order ${order}`).toBeLessThan(position);
    }
    expect([...this.#violations, ...this.#cluster.faults]).toEqual([]);
  }

  get #firstUnfinished(): number {
    let order = 1;
    while (this.#finished.has(order)) order += 1;
    return order;
  }

  /** A retry can pause for 30 s, and a dead node's lease lasts for 10 s. */
  async #until(what: string, isDone: () => boolean): Promise<void> {
    const deadline = this.#cluster.now + 60_000;
    while (!isDone()) {
      expect(this.#violations).toEqual([]);
      expect(this.#cluster.now, what).toBeLessThan(deadline);
      await this.pass(100);
    }
  }

  #observeCursors(): void {
    const cluster = this.#cluster;
    const order = this.#firstUnfinished;
    for (const id of cluster.ids.filter((each) => cluster.isRunning(each))) {
      const [consumer] = cluster.node(id).status().machines[0]?.consumers ?? [];
      const { position = 0 } = parseCursor(consumer?.cursor) ?? {};
      this.#cursors.set(order, Math.max(position, this.#cursors.get(order) ?? 0));
    }
  }

  #read({ writes: [write], cursor }: Change<typeof state>) {
    if (write?.type !== "set") return expect.fail("a change without an order");
    const { position } = parseCursor(cursor) ?? expect.fail(cursor);
    this.#orders.set(write.key, { customer: write.row, position });
    return { order: write.key, customer: write.row };
  }

  /** Customer 1 has the key `undefined`, and customer 2 a tuple. */
  #findKey(change: Change<typeof state>) {
    const { customer } = this.#read(change);
    if (this.keyFailures > 0 && this.#prng.chance(0.5)) {
      this.keyFailures -= 1;
      this.#reached.note("a retry of orderBy");
      throw new Error("no such customer");
    }
    if (customer === 1) return undefined;
    return customer === 2 ? (["eu", customer] as const) : customer;
  }

  async #handle(id: number, change: Change<typeof state>, { signal }: ConsumerContext) {
    const { order, customer } = this.#read(change);
    const own = this.#finishedBy.get(signal) ?? new Set();
    this.#finishedBy.set(signal, own);
    this.#checkStart(order, customer, signal);
    if (own.has(order)) this.#violations.push(`${order} is repeated without a handover`);
    if (this.#finished.has(order) && order > this.#firstUnfinished) {
      this.#reached.note("a finished change is repeated by the next node");
    }
    this.runner = id;
    const attempt = { customer, signal };
    this.#running.add(attempt);
    try {
      await this.#cluster.pass(this.#prng.pick([0, 10, 40, 300, 700]));
      while (customer === 0 && this.#stuck === "is slow" && !signal.aborted) {
        await this.#cluster.pass(100);
      }
    } finally {
      this.#running.delete(attempt);
    }
    signal.throwIfAborted();
    if (this.#prng.chance(0.1) || (customer === 0 && this.#stuck === "fails")) {
      throw new Error("the mail server is down");
    }
    own.add(order);
    this.#finished.add(order);
  }

  #checkStart(order: number, customer: number, signal: AbortSignal): void {
    const running = [...this.#running].filter((attempt) => !attempt.signal.aborted);
    if (signal.aborted) this.#violations.push(`${order} begins after the end of its delivery`);
    if (running.some((attempt) => attempt.customer === customer)) {
      this.#violations.push(`${order} overlaps a change of its key`);
    }
    const places = this.#draw.concurrency - running.length;
    if (places < 1) this.#violations.push(`${order} exceeds the concurrency`);
    if (places === 1 && running.length > 0) this.#reached.note("all places are taken");
    const earlier = Array.from({ length: order - 1 }, (_, at) => at + 1);
    this.#begun.push({ order, unfinished: earlier.filter((each) => !this.#finished.has(each)) });
  }

  async #rebuild(
    orders: AsyncIterable<readonly [number, number]>,
    version: unknown,
    signal: AbortSignal,
  ) {
    if ([...this.#running].some((attempt) => attempt.signal === signal)) {
      this.#violations.push("a rebuild overlaps a handler");
    }
    const pending = [...this.#orders.keys()].filter((order) => !this.#finished.has(order));
    // A small feed can drop changes, which only the rebuild then covers.
    if (this.#rebuilds++ === 0 && pending.length > 0 && !this.#draw.hasSmallFeed) {
      this.#violations.push(`a rebuild overtakes the orders ${pending}`);
    }
    const cause = version === 2 ? "a migration" : "the feed has overtaken the consumer";
    this.#reached.note(`a rebuild after ${cause}`);
    for await (const [order] of orders) this.#finished.add(order);
  }
}
