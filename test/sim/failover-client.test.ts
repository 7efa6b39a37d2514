/** A client of `FailoverCluster` can do everything that a client of a real server can. */
import { expect, test } from "vitest";
import { FailoverCluster } from "../../src/testing/failover/cluster.ts";
import { InvoiceTable } from "../support/client/invoice-table.ts";
import { METHODS } from "../support/wire/raw-client.ts";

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

test.each(["a table", "callbacks"])(
  "numbering with %s has no gap if leaders die after a grant",
  async (form) => {
    await using cluster = await FailoverCluster.start();
    const table = new InvoiceTable();
    const { pending, store, operations } = table;
    const options = form === "a table" ? { table: operations } : { pending, store };
    const numbers = cluster.client().numbering({ ...options, first: 1n });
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
  },
);
