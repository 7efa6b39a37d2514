/** What the claim of a command promises on a stable cluster. */
import { expect, test } from "vitest";
import { digestClaim } from "../../../../src/app/calls/claims.ts";
import { command, defineMachine } from "../../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../../src/lib/base/logger.ts";
import { copyValue } from "../../../../src/machine/encoding/plain-values.ts";
import { CLAIM_PREFIX } from "../../../../src/machine/features.ts";
import { TestCluster, type TestClusterOptions } from "../../../../src/testing/app/test-cluster.ts";
import { encodeOrder, Journal, type Order } from "../../../support/app/journal.ts";
import { startBank } from "../../../support/bank.ts";
import { countClaims, SHOP, settle, shop } from "./shop.ts";

const machines = { shop, other: defineMachine({ ...SHOP, feed: undefined }) };
const start = (options: Partial<TestClusterOptions<typeof machines>> = {}) =>
  TestCluster.start({ machines, nodes: 1, ...options });

test("a claim belongs to one machine and one user", async () => {
  const access = { alice: { call: { shop: true } }, bob: { call: { shop: true } } } as const;
  await using cluster = await start({ expose: { shop: ["pay"] }, access });
  const local = cluster.node(1).machines;
  const remote = ["alice", "bob"].map((user) => cluster.connect({ user }).machines.shop);
  for (const _ of ["first", "repeat"]) {
    const numbers: number[] = [];
    for (const caller of [...remote, local.shop, local.other]) {
      numbers.push(await caller.pay("tea", { claim: "a" }));
    }
    expect(numbers).toEqual([1, 2, 3, 4]);
  }
});

test("the result of a command without writes is stored too", async () => {
  await using cluster = await start();
  const { count, pay } = cluster.node(1).machines.shop;
  expect(await count(undefined, { claim: "a" })).toBe(0);
  await pay("tea");
  expect([await count(undefined, { claim: "a" }), await count()]).toEqual([0, 1]);
});

test("calls with one claim in one round take effect once, also around a rollback", async () => {
  await using cluster = await start();
  const { pay, paySecond } = cluster.node(1).machines.shop;
  const calls = [
    paySecond("throw", { claim: "a" }),
    pay("tea", { claim: "a" }),
    pay("tea", { claim: "a" }),
    pay("rum", { claim: "a" }),
  ];
  expect(await Promise.all(calls.map(settle))).toEqual([
    "TSO_COMMAND_FAILED",
    1,
    1,
    "TSO_CLAIM_DIFFERS",
  ]);
});

test("a round sees the claims of those in flight and their memory, but not those of a void one", () => {
  const journal = new Journal();
  const order: Order = { id: 0, ending: "return", counts: [1], resultBytes: 1_000 };
  const digests = digestClaim("a", undefined, "append", copyValue("an order", order));
  const call = {
    serial: 1,
    command: `append+${CLAIM_PREFIX}${digests}`,
    input: encodeOrder(order),
  };
  const run = (disk: string, pending: Parameters<Journal["commit"]>[0][]) => {
    let grown = 0;
    const quota = (bytes: number): undefined => {
      grown += bytes;
    };
    const fork = journal.createFork({ timestamp: 1n, quota });
    for (const round of pending) fork.assume(round);
    fork.run({ session: { disk, boot: 1, nonce: 1 }, waitingFrom: 1, after: 0, calls: [call] });
    const round = fork.finish();
    return { round, grown, effects: round.batches[0]?.calls[0] };
  };
  const first = run("a", []);
  const second = run("b", [first.round]);
  expect(second.effects).toMatchObject({ result: first.effects?.result, numbers: [] });
  expect(second.effects?.writes).toHaveLength(0);
  expect(second.grown).toBe(first.grown);
  expect(first.grown).toBeGreaterThan(order.resultBytes);
  expect(run("b", []).effects?.numbers).toHaveLength(1);
});

const DIFFERENT: readonly unknown[] = [
  ...[undefined, null, false, 0, 1, 1n, "1", "1;", "", "null", 1.5, 2n ** 63n, 2n ** 63n + 1n],
  ...[new Date(0), new Date(1), Uint8Array.of(1), Uint8Array.of(2), [], {}, [1], { 0: 1 }],
  ...[[undefined], [null], [1, 2], [2, 1], [12], [[1], 2], [[1, 2]], ["a", "b"], ['a"b'], ["ab"]],
  ...[{ a: null }, { a: 1 }, { b: 1 }, { a: { b: 1 }, c: 1 }, { a: { b: 1, c: 1 } }],
];

test("another command or input differs", async () => {
  await using cluster = await start();
  const { pay, refund } = cluster.node(1).machines.shop;
  for (const [at, first] of DIFFERENT.entries()) {
    const claim = `order-${at}`;
    const number = await pay(first, { claim });
    const repeats = await Promise.all(DIFFERENT.map((input) => settle(pay(input, { claim }))));
    expect(repeats).toEqual(
      DIFFERENT.map((_, each) => (each === at ? number : "TSO_CLAIM_DIFFERS")),
    );
  }
  expect(await settle(refund(undefined, { claim: "order-0" }))).toBe("TSO_CLAIM_DIFFERS");
});

test("neither the order of fields, undefined ones nor the transport make an input differ", async () => {
  await using cluster = await start({ expose: { shop: ["pay"] } });
  const { pay } = cluster.node(1).machines.shop;
  const lines = [{ at: new Date(7), cents: 5n, raw: Buffer.of(1), zero: -0 }];
  await pay({ id: 1, lines }, { claim: "a" });
  const line = { zero: 0, raw: Uint8Array.of(1), note: undefined, cents: 5n, at: new Date(7) };
  for (const repeat of [pay, cluster.connect().machines.shop.pay]) {
    expect(await repeat({ lines: [line], id: 1 }, { claim: "a" })).toBe(1);
    expect(await repeat({ id: 1, lines }, { claim: "a" })).toBe(1);
  }
});

test("an input is compared before its schema, and must be plain data", async () => {
  let serial = 0;
  const validate = (given: unknown) => ({
    value: given instanceof Map ? "a map" : Object.assign(Object(given), { serial: ++serial }),
  });
  const schema = { "~standard": { version: 1, vendor: "test", validate } } as const;
  const commands = { pay: command(schema, SHOP.commands.pay) };
  const validated = defineMachine({ state: SHOP.state, commands });
  await using cluster = await TestCluster.start({ machines: { shop: validated }, nodes: 1 });
  const { pay } = cluster.node(1).machines.shop;
  expect([await pay({}, { claim: "a" }), await pay({}, { claim: "a" })]).toEqual([1, 1]);
  await expect(pay(new Map(), { claim: "b" })).rejects.toMatchObject({
    code: "TSO_INVALID_ARGUMENT",
    detail: expect.stringMatching(/claim.*Map/),
  });
  expect(await pay(new Map())).toBe(2);
});

test.each([
  ["refuse", "TSO_COMMAND_REFUSED"],
  ["throw", "TSO_COMMAND_FAILED"],
] as const)("a command that ends with %s leaves its claim free", async (ending, code) => {
  await using cluster = await start();
  const { pay, paySecond } = cluster.node(1).machines.shop;
  expect(await settle(paySecond(ending, { claim: "a" }))).toBe(code);
  await pay("tea");
  expect(await paySecond(ending, { claim: "a" })).toBe(2);
});

test("a write that a unique index refuses leaves its claim free", async () => {
  await using cluster = await start();
  const { register } = cluster.node(1).machines.shop;
  await register([1, "a@example.com"]);
  expect(await settle(register([2, "a@example.com"], { claim: "a" }))).toBe("TSO_COMMAND_REFUSED");
  expect(countClaims(cluster.node(1))).toBe(0);
});

test("a refusal with the words of a claim's error remains a refusal", async () => {
  await using cluster = await start();
  const { pay, refuse } = cluster.node(1).machines.shop;
  await pay("tea", { claim: "a" });
  const { detail } = await pay("rum", { claim: "a" }).catch((error) => error);
  expect(await settle(refuse(detail, { claim: "b" }))).toBe("TSO_COMMAND_REFUSED");
});

test("a full state refuses new claims, but answers repeats", async () => {
  const small = { shop: defineMachine({ ...SHOP, feed: undefined }) };
  await using cluster = await TestCluster.start({ machines: small, maxStateBytes: 1024 * 1024 });
  const node = cluster.node(2);
  const text = "x".repeat(100_000);
  const echo = (claim: number) =>
    settle(node.machines.shop.echo(text, { claim: `order-${claim}` }));
  const results = await Promise.all(Array.from({ length: 12 }, (_, claim) => echo(claim)));
  expect(new Set(results)).toEqual(new Set([text, "TSO_LIMIT_REACHED"]));
  const { stateBytes, maxStateBytes } = node.status().memory;
  expect(stateBytes).toBeLessThanOrEqual(maxStateBytes);
  expect([await echo(0), await echo(11)]).toEqual([text, "TSO_LIMIT_REACHED"]);
});

test("a migration cannot use the memory of the claims", async () => {
  const previous = defineMachine({ ...SHOP, feed: undefined });
  await using cluster = await TestCluster.start({
    machines: { shop: previous },
    nodes: 1,
    maxStateBytes: 1024 * 1024,
  });
  const text = "x".repeat(200_000);
  for (const claim of "abc") await cluster.node(1).machines.shop.echo(text, { claim });
  const next = defineMachine({
    ...SHOP,
    feed: undefined,
    version: 2,
    previous,
    migrate({ receipts }) {
      for (const number of [1, 2, 3]) receipts.set(number, { order: text });
    },
  });
  const node = await cluster.deploy(1, { shop: next });
  await cluster.pass(2_000);
  expect(node.status().machines[0]?.problems.join()).toContain("maxStateBytes");
});

test("consumers and loops see neither claims, repeats nor calls that only stored a result", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  const seen: unknown[] = [];
  node.consume("shop", "mail", ({ writes }) => seen.push(writes.map(({ table }) => table)), {
    from: "start",
  });
  for (const claim of ["a", "a", "b"]) {
    await node.machines.shop.count(undefined, { claim: `count-${claim}` });
    await node.machines.shop.pay("tea", { claim });
  }
  await node.machines.shop.count(undefined, { claim: "last" });
  await cluster.pass(3_000);
  expect(seen).toEqual([["receipts"], ["receipts"]]);
  expect(node.status().machines[0]?.consumers).toMatchObject([{ lag: 0 }]);
  const looped: unknown[] = [];
  for await (const { writes } of node.changes("shop")) {
    if (looped.push(writes.map(({ table }) => table)) === 2) break;
  }
  expect(looped).toEqual(seen);
});

test("a retry does not redo a reverted call", async () => {
  await using run = await startBank({ nodes: 1 });
  const node = run.cluster.node(1);
  await node.machines.a.set({ x: 1 }, { claim: "a" });
  const cursor = await run.findCursor();
  await run.cluster.pass(3_000);
  await node.revert("a", cursor);
  await node.machines.a.set({ x: 1 }, { claim: "a" });
  expect(await run.readBalances()).toEqual({});
});

test("the log names a faulty command once, whatever its claims", async () => {
  const logged: LogFields[] = [];
  const logger = { ...silentLogger, warn: (fields: LogFields) => void logged.push(fields) };
  const fail = () => void Promise.reject(new Error("unhandled"));
  const faulty = { shop: defineMachine({ state: SHOP.state, commands: { fail } }) };
  await using cluster = await TestCluster.start({ machines: faulty, nodes: 1, logger });
  const calls = [..."abc"].map((claim) => cluster.node(1).machines.shop.fail(undefined, { claim }));
  await Promise.all(calls.map(settle));
  expect(logged.filter(({ event }) => event === "command-stopped")).toMatchObject([
    { command: "fail" },
  ]);
});
