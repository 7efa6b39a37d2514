/** A stored cursor holds the feed, and a machine refuses commands at the feed's limit. */
import { describe, expect, test } from "vitest";
import { type AppNode, type Change, defineMachine, table } from "../../../src/app/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";

const RETENTION = 20_000;
const MAX_STATE_BYTES = 800_000;
const LIMIT = MAX_STATE_BYTES / 4;
const SALE_BYTES = 5_000;

/** Every sale overwrites one row, so only the feed grows. */
const { state, commands } = defineMachine({
  state: { seats: table<number, string>(), mailed: table<number, true>() },
  commands: {
    sell({ seats }, bytes: number, tx) {
      seats.set(0, "x".repeat(bytes));
      return Number(tx.nextNumber("sales", { first: 1n }));
    },
    mark: ({ mailed }, sale: number) => void mailed.set(sale, true),
    store: ({ seats }, [key, bytes]: [number, number]) => void seats.set(key, "x".repeat(bytes)),
  },
});
const feed = { retentionBytes: RETENTION };
const shop = defineMachine({ state, commands, feed });
const machines = { shop, other: shop };

type Node = AppNode<typeof machines>;
type Name = keyof typeof machines;

const REFUSED = {
  code: "TSO_OVERLOADED",
  message: expect.stringMatching(
    /consumer email has \d+ bytes.*200000.*tables remove-consumer shop email/,
  ),
};

const statusOf = (node: Node) => node.status().machines.find(({ name }) => name === "shop");
const problemsOf = (node: Node) => node.status().problems.join("\n");
const countTo = (count: number) => Array.from({ length: count }, (_, index) => index + 1);
const saleOf = ({ command, numbers }: Pick<Change, "command" | "numbers">) =>
  command === "sell" ? Number(numbers[0]?.start) : undefined;

async function start(nodes = 1) {
  const expose = { shop: ["sell", "mark"] } as const;
  const options = { machines, nodes, expose, maxStateBytes: MAX_STATE_BYTES };
  const cluster = await TestCluster.start(options);
  const node = cluster.node(1);
  const receiver = { isDown: true };

  /** Runs a consumer that waits while the receiver is down. Returns the sales that it has handled. */
  const consume = async (
    effect: (sale: number, signal: AbortSignal) => unknown = () => undefined,
    machine: Name = "shop",
    on = node,
  ) => {
    const sales: number[] = [];
    const consumer = on.consume(
      machine,
      "email",
      async (change, { signal }) => {
        while (receiver.isDown && !signal.aborted) await cluster.pass(100);
        signal.throwIfAborted();
        const sale = saleOf(change);
        if (sale === undefined) return;
        sales.push(sale);
        await effect(sale, signal);
      },
      { from: "start" },
    );
    await cluster.pass(2_000);
    return { sales, consumer };
  };

  /** Makes twice as many concurrent sales as the limit has room for. Returns the accepted ones. */
  const fill = async (machine: Name = "shop") => {
    const calls = countTo((2 * LIMIT) / SALE_BYTES).map(() =>
      node.machines[machine].sell(SALE_BYTES),
    );
    const results = await Promise.allSettled(calls);
    return results.flatMap((each) => (each.status === "fulfilled" ? each.value : []));
  };

  return { cluster, node, receiver, consume, fill, [Symbol.asyncDispose]: () => cluster.end() };
}

describe("the feed", () => {
  test("grows for a stalled consumer on every node, and returns to its retention", async () => {
    await using run = await start(3);
    const { cluster, node } = run;
    await run.consume();
    for (const bytes of [10, 3 * RETENTION, 10, 10, 4 * RETENTION]) {
      await node.machines.shop.sell(bytes);
    }
    cluster.kill(1);
    await cluster.pass(20_000);
    run.receiver.isDown = false;
    const { sales } = await run.consume(undefined, "shop", cluster.node(2));
    await cluster.pass(20_000);
    expect(sales).toEqual(countTo(5));
    expect(statusOf(cluster.node(3))?.bytes["#changes"]).toBeLessThan(RETENTION);
  });

  test("keeps a held change when migrations add their items", async () => {
    await using run = await start();
    const { consumer } = await run.consume();
    const sold = await run.fill();
    await consumer.close();
    const second = defineMachine({ state, commands, feed, version: 2, previous: shop });
    const third = defineMachine({ state, commands, feed, version: 3, previous: second });
    const node = await run.cluster.deploy(1, { ...machines, shop: third });
    await run.cluster.pass(5_000);
    expect(statusOf(node)?.version).toBe(3);
    run.receiver.isDown = false;
    expect((await run.consume(undefined, "shop", node)).sales).toEqual(sold);
  });

  test("outlives a release without it, until its consumer is removed", async () => {
    await using run = await start();
    const { cluster } = run;
    const { consumer } = await run.consume();
    await consumer.close();
    const plain = { ...machines, shop: defineMachine({ state, commands }) };
    await (await cluster.deploy(1, plain)).machines.shop.sell(1);
    await cluster.pass(5_000);
    run.receiver.isDown = false;
    const again = await run.consume(undefined, "shop", await cluster.deploy(1, machines));
    expect(again.sales).toEqual([1]);
    await again.consumer.close();

    const node = await cluster.deploy(1, plain);
    await node.removeConsumer("shop", "email");
    await cluster.pass(5_000);
    expect(statusOf(node)?.bytes["#changes"]).toBeUndefined();
  });

  test.each([
    ["that runs", false],
    ["whose starting point alone is stored", true],
  ])("never grows for a consumer with rebuild %s", async (_, isClosed) => {
    await using run = await start();
    const { cluster, node } = run;
    await node.machines.shop.sell(1);
    await cluster.pass(1_000);
    const stall = () => cluster.pass(3_600_000);
    const consumer = node.consume("shop", "search", stall, { from: "now", rebuild: stall });
    if (isClosed) await consumer.close();
    await cluster.pass(1_000);
    expect(statusOf(node)?.consumers[0]?.cursor).toBeDefined();
    expect(await run.fill()).toHaveLength((2 * LIMIT) / SALE_BYTES);
    expect(statusOf(node)?.bytes["#changes"]).toBeLessThan(2 * RETENTION);
  });
});

describe("at the limit", () => {
  test("a burst is cut off, and only that machine's new commands are refused", async () => {
    await using run = await start(3);
    const { cluster, node } = run;
    const { sales } = await run.consume();
    await node.machines.shop.sell(1, { claim: "order-1" });
    const sold = await run.fill();
    expect(sold.length * SALE_BYTES).toBeGreaterThan(0.9 * LIMIT);
    expect(sold.length * SALE_BYTES).toBeLessThan(LIMIT + SALE_BYTES);
    for (const caller of [node, cluster.node(2), cluster.connect()]) {
      await expect(caller.machines.shop.sell(1)).rejects.toMatchObject(REFUSED);
      await expect(caller.machines.shop.sell(1, { claim: "order-2" })).rejects.toMatchObject(
        REFUSED,
      );
      expect(await caller.machines.shop.sell(1, { claim: "order-1" })).toBe(1);
    }
    await node.machines.other.store([1, 1]);
    expect(await node.read(({ shop }) => shop.seats.size)).toBe(1);

    run.receiver.isDown = false;
    await cluster.pass(2_000);
    const next = await node.machines.shop.sell(1, { claim: "order-2" });
    await cluster.pass(1_000);
    expect(next).toBe(sold.length + 2);
    expect(sales).toEqual(countTo(next));
  });

  test("every node has warned from half of it, whatever the sizes of the changes", async () => {
    await using run = await start(3);
    const { cluster, node } = run;
    run.receiver.isDown = false;
    const { consumer } = await run.consume();
    await Promise.all(countTo(150).map(() => node.machines.shop.sell(1)));
    await cluster.pass(1_000);
    await consumer.close();
    const sell = async (share: number) => {
      await node.machines.shop.sell(share * LIMIT);
      await cluster.pass(500);
      return problemsOf(cluster.node(2));
    };
    expect(await sell(0.01)).toBe("");
    expect(statusOf(cluster.node(2))?.consumers[0]?.retentionUsed).toBeCloseTo(0.01, 2);
    expect(await sell(0.44)).toBe("");
    expect(await sell(0.1)).toMatch(/consumer email .* 55 % .*refuses commands.*removeConsumer/);
    expect(await sell(0.5)).toMatch(/consumer email .*so the machine refuses commands/);
    await expect(sell(0)).rejects.toMatchObject(REFUSED);
    await node.removeConsumer("shop", "email");
    expect(await sell(1.2)).toBe("");
  });

  test("a nearly full state keeps room for the rows that a handler writes", async () => {
    await using run = await start();
    const { cluster, node } = run;
    for (const key of countTo(7)) await node.machines.other.store([key, 85_000]);
    const { sales } = await run.consume((sale) => node.machines.shop.store([sale, 300]));
    for (const _ of countTo(40)) await node.machines.shop.sell(SALE_BYTES).catch(() => undefined);
    await expect(node.machines.shop.sell(1)).rejects.toMatchObject({ code: "TSO_OVERLOADED" });
    const { stateBytes } = node.status().memory;
    expect(MAX_STATE_BYTES - stateBytes).toBeGreaterThan(20_000);
    run.receiver.isDown = false;
    await cluster.pass(5_000);
    expect(sales.length).toBeGreaterThan(10);
    expect(statusOf(node)?.consumers[0]).toMatchObject({ lag: 0, error: undefined });
  });
});

describe("a handler's own command", () => {
  /** Calls `run` from a timer, so that the stack does not show the handler. */
  const detach = (cluster: { pass(ms: number): Promise<void> }, run: () => Promise<unknown>) =>
    new Promise((resolve, reject) => {
      const settled = cluster.pass(1).then(run);
      settled.then(resolve, reject);
      // A promise with two reactions ends the asynchronous stack.
      settled.catch(() => undefined);
    });

  test.each(["stack", "signal"])("passes the limit by its %s", async (by) => {
    await using run = await start(3);
    const { cluster, node } = run;
    const { mark } = node.machines.shop;
    const { sales } = await run.consume((sale, signal) =>
      by === "stack"
        ? mark(sale, { claim: `mail-${sale}` })
        : detach(cluster, () => mark(sale, { signal })),
    );
    const sold = await run.fill();
    run.receiver.isDown = false;
    await cluster.pass(20_000);
    expect(sales).toEqual(sold);
    expect(await node.read(({ shop }) => shop.mailed.size)).toBe(sold.length);
  });

  test("passes a limit that is reached while it waits behind other calls", async () => {
    await using run = await start();
    const { cluster, node } = run;
    let filled: Promise<number[]> | undefined;
    const { sales } = await run.consume(async (sale) => {
      filled ??= run.fill();
      await node.machines.shop.mark(sale);
    });
    run.receiver.isDown = false;
    await node.machines.shop.sell(1);
    await cluster.pass(20_000);
    expect(sales).toEqual([1, ...((await filled) ?? [])]);
    expect(sales.length).toBeLessThan(LIMIT / SALE_BYTES + 2);
  });

  test("passes another machine's limit only while its own machine is at the limit too", async () => {
    await using run = await start();
    const { cluster, node } = run;
    const first = await run.consume((sale) => node.machines.other.mark(sale));
    const second = await run.consume((sale) => node.machines.shop.mark(sale), "other");
    const sold = [await run.fill(), await run.fill("other")];
    run.receiver.isDown = false;
    await cluster.pass(60_000);
    expect([first, second].map(({ sales }) => [...new Set(sales)])).toEqual(sold);

    await first.consumer.close();
    await run.fill();
    await node.machines.other.sell(1);
    await cluster.pass(8_000);
    expect(problemsOf(node)).toMatch(/machine other cannot continue: .*machine shop accepts no/);
  });

  test.each(["connect", "a timer"])("is named if it is refused through %s", async (through) => {
    await using run = await start();
    const { cluster, node } = run;
    const client = cluster.connect();
    await run.consume((sale) =>
      through === "connect"
        ? client.machines.shop.mark(sale)
        : detach(cluster, () => node.machines.shop.mark(sale)),
    );
    const sold = await run.fill();
    run.receiver.isDown = false;
    await cluster.pass(5_000);
    expect(problemsOf(node)).toMatch(
      /email .*a command of its own was refused.*signal.*retentionBytes/,
    );

    const longer = defineMachine({ state, commands, feed: { retentionBytes: 1.5 * LIMIT } });
    const next = await cluster.deploy(1, { ...machines, shop: longer });
    const { sales } = await run.consume((sale) => client.machines.shop.mark(sale), "shop", next);
    await cluster.pass(30_000);
    expect(sales).toEqual(sold);
  });
});
