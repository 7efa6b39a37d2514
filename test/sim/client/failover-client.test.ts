/** A client of `FailoverCluster` can do everything that a client of a real server can. */
import { expect, test } from "vitest";
import { textOf } from "../../../src/client/sequences/lost-request.ts";
import { FailoverCluster } from "../../../src/testing/failover/cluster.ts";
import { InvoiceTable } from "../../support/client/invoice-table.ts";
import { TappedClient } from "../../support/client/tapped-client.ts";
import { METHODS } from "../../support/wire/raw-client.ts";

test.each(["log", "file"] as const)(
  "a node with a %s has every method of the .proto files",
  async (keeps) => {
    await using cluster = await FailoverCluster.start({ keeps, nodes: 1 });
    const names = cluster.listMethods(1).map((path) => path.split("/").at(-1));
    expect(names.toSorted()).toEqual(METHODS.toSorted());
  },
);

test("a new leader shows the sequences that its predecessor created", async () => {
  await using cluster = await FailoverCluster.start();
  const client = cluster.client();
  await client.initSeq("a", 5n);
  await client.getSeq("b", 1, { first: 1n });
  cluster.kill(await cluster.serves());
  expect(await client.peekSeq("a")).toMatchObject({ next: 5n });
  const listed = [];
  for await (const { key, next } of client.listSeqs()) listed.push(`${key} ${next}`);
  expect(listed).toEqual(["a 5", "b 2"]);
});

test("numbering has no gap if leaders die after a grant", async () => {
  await using cluster = await FailoverCluster.start();
  const table = new InvoiceTable();
  const numbers = cluster.client().numbering({ table: table.operations, first: 1n });
  const insert = (id: string) => table.insert(id, { createdAt: cluster.date });
  const failOverDuring = async (work: () => Promise<unknown>): Promise<void> => {
    const armed = cluster.arm("leader", "server/after-sequence=kill@1");
    await work();
    expect(armed.happened.get("server/after-sequence")).toBe(1);
    await cluster.heal();
  };

  expect(await numbers.assign(insert("a"))).toBe(1n);
  await failOverDuring(() => Promise.all(["b", "c"].map((id) => numbers.assign(insert(id)))));
  for (const id of ["d", "e"]) insert(id);
  await failOverDuring(() => numbers.sweep());

  const stored = table.read().map(({ number }) => number);
  expect(stored.toSorted()).toEqual([1n, 2n, 3n, 4n, 5n]);
  expect(await numbers.audit("k", () => table.read())).toMatchObject({
    status: "complete",
    verified: 5,
  });
  expect(cluster.faults).toEqual([]);
});

test("lease IDs, holder epochs and claimed numbers may be the strings of a database row", async () => {
  await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1 });
  const client = cluster.client();
  const large = 2n ** 53n + 1n;
  const { id } = await client.acquireLease("h", { holderEpoch: `${large}` as never });
  expect(await collect(client.listLeases())).toMatchObject([{ holderEpoch: large }]);
  expect(await client.renewLease(`${id}` as never)).toMatchObject({ id });
  await client.releaseLease(`${id}` as never);
  await expect(client.renewLease(id)).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });

  for (const claim of ["a", "b"]) await client.getSeq("k", 1, { claim, first: large - 1n });
  const claims = client.listClaims("k", { number: `${large}` as never });
  expect(await collect(claims)).toMatchObject([{ claim: "b" }]);
});

test("the refusal of a claim as too old names the unit only if `since` is in seconds", async () => {
  const retentionMs = 3_600_000;
  const server = { claims: { retentionMs }, windowAheadMs: 10_000 };
  await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1, server });
  const client = cluster.client();
  const ms = cluster.date.getTime();
  const seconds = Math.floor(ms / 1_000);
  await client.getSeq("k", 1, { claim: "first", since: seconds });
  await cluster.skip(2 * retentionMs);
  await cluster.pass(60_000);

  const calls = [ms, seconds].map((since) => client.getSeq("k", 1, { claim: `${since}`, since }));
  const code = "TSO_CLAIM_FORGOTTEN";
  expect(await Promise.allSettled(calls)).toMatchObject([
    { reason: { code, message: expect.not.stringContaining("seconds") } },
    { reason: { code, message: expect.stringContaining(`since ${seconds} looks like seconds`) } },
  ]);
});

test.each([
  { limit: "the count limit", maxCount: 7, first: 0n, code: "TSO_INVALID_ARGUMENT" },
  { limit: "the sequence", maxCount: 100, first: 2n ** 64n - 8n, code: "TSO_LIMIT_REACHED" },
])(
  "if a lost shared block exceeds $limit, each claim that fits gets its values once",
  async ({ maxCount, first, code }) => {
    const server = { limits: { maxCount }, windowAheadMs: 10_000 };
    await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1, server });
    let isLost = (_count: number | undefined): boolean => true;
    const { client } = new TappedClient(cluster, { deadlineMs: 500 }, ({ method, request }) =>
      method === "claimSeq" && isLost(request.requests[0]?.blocks[0]?.count)
        ? { replyMs: "lost" }
        : {},
    );
    await client.initSeq("k", first);
    const [a, b, tooLarge] = await Promise.all(
      [3, 3, 8].map((count) => client.getSeq("k", count).catch(({ claim }) => claim)),
    );

    isLost = (count) => count === 3;
    await expect(client.getSeq("k", 3, { claim: b })).rejects.toMatchObject({ claim: b });
    for (const other of [cluster.client(), cluster.client()]) {
      expect(await other.getSeq("k", 3, { claim: a })).toMatchObject({ start: first + 3n });
      expect(await other.getSeq("k", 3, { claim: b })).toMatchObject({ start: first });
      await expect(other.getSeq("k", 8, { claim: tooLarge })).rejects.toMatchObject({ code });
      cluster.kill(1);
      await cluster.heal();
    }
    expect(await cluster.client().peekSeq("k")).toMatchObject({ next: first + 6n });
  },
);

test("the serials of a refused block's parts are frozen, and the server accepts the highest", async () => {
  const server = { limits: { maxCount: 5 }, windowAheadMs: 10_000 };
  await using cluster = await FailoverCluster.start({ keeps: "file", nodes: 1, server });
  let lastSerial: bigint | undefined;
  const { client } = new TappedClient(cluster, {}, ({ method, request }) => {
    if (method === "claimSeq") lastSerial = request.requests[0]?.session?.serial;
    return {};
  });
  await client.getSeq("k");
  const blocks = [{ key: "k", count: 65_536 }];
  for (const [serial, skip, expected] of [
    [3 * 2 ** 51 - 2 ** 35, 0, 3n * 2n ** 51n],
    [3 * 2 ** 51 - 1, 65_535, 2n ** 53n - 1n],
  ] as const) {
    const claim = textOf({ session: 1, serial, blocks, part: { skip, count: 1 } });
    await client.getSeq("k", 1, { claim });
    expect(lastSerial).toBe(expected);
  }
});

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
