/** First values and lists through `node.oracle` of a follower, in virtual time. */
import { afterEach, expect, test } from "vitest";
import type { OracleClient } from "../../../src/client/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { v1 } from "../../support/ledger-releases.ts";

let end = async (): Promise<void> => undefined;
afterEach(() => end());

async function start(): Promise<{ oracle: OracleClient; other: OracleClient }> {
  const cluster = await TestCluster.start({ machines: { ledger: v1 } });
  end = () => cluster.end();
  const leader = await cluster.serves();
  return { oracle: cluster.node((leader % 3) + 1).oracle, other: cluster.node(leader).oracle };
}

async function all<T>(list: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of list) items.push(item);
  return items;
}

test("`first` starts a new sequence whichever client is first, and changes no other", async () => {
  const { oracle, other } = await start();
  await oracle.initSeq("restored", 100n);
  const raced = await Promise.all(
    [oracle, other].map((each) => each.getSeq("a", 1, { first: 1n })),
  );
  expect(raced.map(({ start }) => start).sort()).toEqual([1n, 2n]);
  const requests = ["a", "b", "restored"].map((key) => ({ key, count: 1, first: 2n }));
  const blocks = await other.getSeqBatch([...requests, { key: "c", count: 1 }], { claim: "x" });
  expect(blocks.map(({ start }) => start)).toEqual([3n, 2n, 100n, 0n]);
});

test("initSeq sets the first value until a value is allocated, and peekSeq shows it", async () => {
  const { oracle } = await start();
  expect(await oracle.peekSeq("a")).toBeUndefined();
  await oracle.initSeq("a", 9n);
  expect(await oracle.initSeq("a", 5n)).toEqual({ key: "a", first: 5n, next: 5n });
  await oracle.getSeq("a", 2);
  await expect(oracle.initSeq("a", 1n)).rejects.toMatchObject({ code: "TSO_SEQUENCE_IN_USE" });
  expect(await oracle.peekSeq("a")).toEqual({ key: "a", first: 5n, next: 7n });
  await expect(oracle.peekSeq("k".repeat(129))).rejects.toMatchObject({
    code: "TSO_INVALID_ARGUMENT",
    detail: expect.stringContaining("129 bytes"),
  });
});

test("the lists have every sequence, claim and lease, across pages", async () => {
  const { oracle } = await start();
  const names = Array.from({ length: 1_001 }, (_, index) => `${10_000 + index}`);
  await Promise.all(names.map((name) => oracle.getSeq(name)));
  await Promise.all(names.map((claim) => oracle.getSeq("k", 2, { claim })));
  const { id, upperBoundMs } = await oracle.acquireLease("é", { holderEpoch: 3n });
  expect((await all(oracle.listSeqs())).map(({ key }) => key)).toEqual([...names, "k"]);
  expect((await all(oracle.listClaims("k"))).map(({ claim }) => claim)).toEqual(names);
  expect(await all(oracle.listClaims("k", { number: 3n }))).toEqual([
    { claim: "10001", first: 2n, count: 2 },
  ]);
  expect(await all(oracle.listClaims("unknown"))).toEqual([]);
  expect(await all(oracle.listLeases())).toMatchObject([
    { id, holder: "é", holderEpoch: 3n, ttlMs: 10_000, upperBoundMs, isSuperseded: false },
  ]);
});
