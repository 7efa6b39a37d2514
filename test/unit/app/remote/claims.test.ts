/** A claim means the same to every caller of a command, and no interface ignores one. */
import { expect, test } from "vitest";
import {
  type CommandOptions,
  command,
  defineMachine,
  type Transaction,
  table,
} from "../../../../src/app/index.ts";
import { ANONYMOUS_CALLER } from "../../../../src/lib/grpc/core/service.ts";
import { formatValue } from "../../../../src/machine/json/format.ts";
import { parseValue } from "../../../../src/machine/json/parse.ts";
import { UNRESTRICTED } from "../../../../src/server/access/user.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { Pods } from "../embedded/pods.ts";

const till = defineMachine({
  state: { receipts: table<number, true>() },
  features: ["tax"],
  commands: {
    pay({ receipts }, _input: unknown) {
      receipts.set(receipts.size, true);
      return receipts.size;
    },
  },
  queries: { count: ({ receipts }) => receipts.size },
});
const machines = { till };
const expose = { till: ["pay", "count"] };

type Cluster = TestCluster<typeof machines>;
type Pay = (input: unknown, options: CommandOptions) => Promise<unknown>;

const invalid = (text: string) => ({
  code: "TSO_INVALID_ARGUMENT",
  detail: expect.stringContaining(text),
});

/** Calls as the HTTP port and the method `Call` do. */
function callWithJson(cluster: Cluster, name: string, input: unknown, requires: readonly string[]) {
  const { exposed } = cluster.node(cluster.ids.length).parts.application;
  const admitted = { user: UNRESTRICTED, caller: ANONYMOUS_CALLER, deny: () => expect.fail() };
  const call = { machine: "till", name, input: parseValue("input", formatValue(input)), requires };
  return exposed.call(call, admitted, { deadlineMs: 10_000, signal: undefined });
}

function listCallers(cluster: Cluster): readonly Pay[] {
  return [
    cluster.node(1).machines.till.pay,
    cluster.connect().machines.till.pay,
    (input, { claim }) => callWithJson(cluster, "pay", input, [`claim=${claim}`]),
  ];
}

test("a claim and its input are one call on a node, through connect and as JSON", async () => {
  await using cluster = await TestCluster.start({ machines, expose });
  const callers = listCallers(cluster);
  const claims = [
    ...["a+b", "a b", "a%20b", "a%2Bb", "100%", "a@b", "a+tax", "a,b", '"a"', "a", "claim=a"],
    ...["é", "e\u0301", "注文-17", "👩‍👧", "é".repeat(128), "nullable", "A", "order-17/null"],
  ];
  const values = [1.5, -0, 2 ** 53, 1n, "é", null, undefined, new Date(1), Buffer.of(1), [{}]];
  for (const [index, claim] of claims.entries()) {
    const fields = Object.entries({ values, $ref: index, 7: Number.POSITIVE_INFINITY });
    // Each interface is the first for some claims.
    for (const turn of [0, 1, 2]) {
      const pay = callers[(index + turn) % 3] as Pay;
      expect(await pay(Object.fromEntries(fields.reverse()), { claim }), claim).toBe(index + 1);
      await expect(pay("other", { claim })).rejects.toMatchObject({ code: "TSO_CLAIM_DIFFERS" });
    }
  }
});

test("a claim does not depend on the features that its call requires", async () => {
  await using cluster = await TestCluster.start({ machines, expose, nodes: 1 });
  const { pay } = cluster.connect().machines.till;
  expect(await pay(1, { claim: "a", requires: "tax" })).toBe(1);
  expect(await callWithJson(cluster, "pay", 1, ["claim=a", "tax"])).toBe(1);
  expect(await pay(1, { claim: "a" })).toBe(1);
});

test("each user has separate claims, and so have a node's own calls", async () => {
  const access = { shop: { call: { till: true } }, blog: { call: { till: true } } } as const;
  await using cluster = await TestCluster.start({ machines, expose, access, nodes: 1 });
  const users = ["shop", "blog", "shop"].map((user) => cluster.connect({ user }));
  const results: number[] = [];
  for (const { machines } of [...users, cluster.node(1), ...users]) {
    results.push(await machines.till.pay(1, { claim: "a" }));
  }
  expect(results).toEqual([1, 2, 1, 3, 1, 2, 1]);
});

test("an erased result has the same code for every caller", async () => {
  await using cluster = await TestCluster.start({ machines, expose, nodes: 1, eraseWithinDays: 4 });
  await cluster.node(1).machines.till.pay(1, { claim: "a" });
  await cluster.skip(2 * 86_400_000);
  await cluster.pass(10_000);
  for (const pay of listCallers(cluster)) {
    await expect(pay(1, { claim: "a" })).rejects.toMatchObject({ code: "TSO_CLAIM_FORGOTTEN" });
  }
});

const BAD_CLAIMS: readonly (readonly [claim: unknown, text: string])[] = [
  ["", "is 0 bytes long, but must be 1 to 256"],
  [`${"é".repeat(128)}a`, "is 257 bytes long, but must be 1 to 256"],
  ["a\r", '"a\\r" has padding or an invisible character'],
  ...[" a", "a ", "\ufeffa", "a\0b"].map((claim) => [claim, "padding"] as const),
  ...["a\ud800", "M\ufffdller"].map((claim) => [claim, "UTF-8"] as const),
  ...["None", "order-undefined", "v2/order-null", `pay/${{}}`].map(
    (claim) => [claim, "missing"] as const,
  ),
  [undefined, "undefined"],
  [null, "null"],
];

test("a claim that could be another one is refused, with no effect", async () => {
  await using cluster = await TestCluster.start({ machines, expose, nodes: 1 });
  for (const pay of listCallers(cluster)) {
    for (const [claim, text] of BAD_CLAIMS) {
      await expect(pay(1, { claim } as CommandOptions)).rejects.toMatchObject(invalid(text));
    }
  }
  expect(await cluster.node(1).queries.till.count()).toBe(0);
});

test("an embedded application honours a claim on any node, or refuses it", async () => {
  using pods = new Pods();
  const first = (await pods.start(machines)).machines.till;
  const second = await pods.start(machines);
  const { pay } = second.machines.till;
  expect([await first.pay(1, { claim: "é+@" }), await pay(1, { claim: "é+@" })]).toEqual([1, 1]);
  await expect(pay(2, { claim: "é+@" })).rejects.toMatchObject({ code: "TSO_CLAIM_DIFFERS" });
  for (const [claim, text] of BAD_CLAIMS) {
    await expect(pay(1, { claim } as CommandOptions)).rejects.toMatchObject(invalid(text));
  }
  const read = second.read(() => 1, { claim: "a" } as never);
  await expect(read).rejects.toMatchObject(invalid("Only a command"));
  expect(await second.read(({ till }) => till.receipts.size)).toBe(1);
});

test("a claim in the wrong place is refused", async () => {
  await using cluster = await TestCluster.start({ machines, expose, nodes: 1 });
  const node = cluster.node(1);
  const claimed = { claim: "a" } as never;
  for (const { machines, queries } of [node, cluster.connect()]) {
    const { pay } = machines.till;
    await expect(pay(1, { requires: "claim=a" })).rejects.toMatchObject(invalid("features"));
    await expect(queries.till.count(1, claimed)).rejects.toMatchObject(invalid("Only a command"));
  }
  await expect(node.read(() => 1, claimed)).rejects.toMatchObject(invalid("Only a command"));
  const query = callWithJson(cluster, "count", 1, ["claim=a"]);
  await expect(query).rejects.toMatchObject(invalid("Only a command"));
  const twice = callWithJson(cluster, "pay", 1, ["claim=a", "claim=b"]);
  await expect(twice).rejects.toMatchObject(invalid("several claims"));
});

test("a claim in the input of an unclaimed call is refused, with no effect", async () => {
  await using cluster = await TestCluster.start({ machines, expose });
  using pods = new Pods();
  const follower = cluster.node(cluster.leader === 1 ? 2 : 1);
  const embedded = await pods.start(machines);
  const callers = [
    ...[follower, cluster.connect(), embedded].map((each) => each.machines.till.pay),
    (input: unknown) => callWithJson(cluster, "pay", input, []),
  ];
  for (const pay of callers) {
    for (const input of [{ claim: "a" }, { claim: 17, cents: 1 }, { claim: undefined }]) {
      await expect(pay(input)).rejects.toMatchObject(invalid("field claim"));
    }
  }
  expect([await follower.queries.till.count(), await callers[2]?.(1)]).toEqual([0, 1]);
});

test("an input may have a field that is named claim", async () => {
  await using cluster = await TestCluster.start({ machines, expose, nodes: 1 });
  const results: unknown[] = [];
  for (const { pay } of [cluster.node(1).machines.till, cluster.connect().machines.till]) {
    results.push(await pay({ claim: "insured-17" }, {}), await pay({ claim: { cents: 100 } }));
    results.push(await pay({ claim: "insured-17" }, { claim: "a" }));
  }
  results.push(await callWithJson(cluster, "pay", { claim: "insured-17" }, ["claim=a"]));
  expect(results).toEqual([1, 2, 3, 4, 5, 3, 3]);
});

test("an exact retry gets its first result, although a new schema refuses it", async () => {
  let isStrict = false;
  const validate = (value: unknown) => (isStrict ? { issues: [{ message: "no" }] } : { value });
  const pay = command(
    { "~standard": { validate } },
    (_: unknown, _input: unknown, tx: Transaction) => tx.nextNumber("receipts", { first: 1n }),
  );
  const strict = { till: defineMachine({ state: {}, commands: { pay } }) };
  await using cluster = await TestCluster.start({ machines: strict, expose: { till: ["pay"] } });
  using pods = new Pods();
  const callers = [...listCallers(cluster as never), (await pods.start(strict)).machines.till.pay];
  for (const each of callers) expect(await each("old", { claim: "a" })).toBe(1n);
  isStrict = true;
  for (const each of callers) {
    expect(await each("old", { claim: "a" })).toBe(1n);
    await expect(each("new", { claim: "a" })).rejects.toMatchObject({ code: "TSO_CLAIM_DIFFERS" });
    await expect(each("old", { claim: "b" })).rejects.toMatchObject(invalid("no"));
  }
});

test("a claim from before the access rules runs no second time, and shows no result", async () => {
  const access = { shop: { call: { till: true } } } as const;
  await using cluster = await TestCluster.start({ machines, expose, access });
  expect(await cluster.node(1).machines.till.pay("tea", { claim: "a" })).toBe(1);
  for (const id of cluster.ids) {
    const { pay } = cluster.connect({ user: "shop" }, [id]).machines.till;
    await expect(pay("tea", { claim: "a" })).rejects.toMatchObject({ code: "TSO_CLAIM_DIFFERS" });
  }
  const { pay } = cluster.connect({ user: "shop" }).machines.till;
  expect(await pay("another user's order", { claim: "a" })).toBe(2);
});

test.each(["a node", "connect"])(
  "an unknown outcome on %s says whether to repeat the call",
  async (caller) => {
    await using cluster = await TestCluster.start({ machines, expose });
    const id = cluster.leader as number;
    const { pay } = (caller === "connect" ? cluster.connect({}, [id]) : cluster.node(id)).machines
      .till;
    await pay(0);
    for (const other of cluster.ids.filter((each) => each !== id)) cluster.kill(other);
    const limits = { deadlineMs: 3_000 };
    const unknown = (advice: string) => ({
      reason: {
        code: "TSO_OUTCOME_UNKNOWN",
        detail: expect.stringMatching(`^pay may take effect: .*${advice}`),
      },
    });
    const calls = [pay(1, { ...limits, claim: "a" }), pay(2, limits)];
    expect(await Promise.allSettled(calls)).toMatchObject([
      unknown("with the same claim$"),
      unknown("runs again$"),
    ]);
    await cluster.heal();
    expect(await pay(1, { claim: "a" })).toBe(2);
  },
);
