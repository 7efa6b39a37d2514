/** A simulated bank with an archive on each node, for the tests of repairs and erasure. */
import assert from "node:assert/strict";
import { defineMachine, table } from "../../src/app/index.ts";
import { TestCluster, type TestClusterOptions } from "../../src/testing/app/test-cluster.ts";
import { FaultyDisk } from "../../src/testing/faulty-disk.ts";
import { ARCHIVE } from "./disk/archives.ts";

export const bank = defineMachine({
  state: {
    accounts: table<string, number>(),
    people: table<number, { email: string; credit: bigint }>().indexed({
      byEmail: { fields: ["email"], unique: true },
    }),
    notes: table<number, string>(),
  },
  feed: { retentionBytes: 20_000 },
  commands: {
    set({ accounts }, balances: Record<string, number>) {
      for (const [name, cents] of Object.entries(balances)) accounts.set(name, cents);
    },
    register: ({ people }, [id, email]: [number, string]) => people.set(id, { email, credit: 0n }),
    note({ notes }, [key, text]: [number, string]) {
      notes.set(key, text);
      return text;
    },
    replaceNotes({ notes }, [deleted, added]: [number[], Record<number, string>]) {
      for (const key of deleted) notes.delete(key);
      for (const [key, text] of Object.entries(added)) notes.set(Number(key), text);
    },
    purge({ notes }) {
      for (const key of notes.keys()) notes.delete(key);
    },
  },
});

const machines = { a: bank, b: bank };

export async function startBank(options: Partial<TestClusterOptions<typeof machines>> = {}) {
  const archives = new Map<number, FaultyDisk>();
  const cluster = await TestCluster.start({
    machines,
    expose: { a: ["set"] },
    access: { alice: { call: { a: true } } },
    archive: (id) => {
      const disk = archives.get(id)?.kill() ?? new FaultyDisk();
      archives.set(id, disk);
      return { disk, options: { directory: ARCHIVE } };
    },
    ...options,
  });
  await cluster.until("every node has a base", () =>
    cluster.ids.every((id) => cluster.node(id).status().archive?.ranges[0]),
  );
  const findCursor = async () => (await cluster.node(1).scan("a")).cursor ?? assert.fail("no feed");
  return {
    cluster,
    archives,
    findCursor,
    /** Sets balances through node 1, and returns the cursor of that change. */
    async set(balances: Record<string, number>) {
      await cluster.node(1).machines.a.set(balances);
      return findCursor();
    },
    readBalances: () => cluster.node(1).read(({ a }) => Object.fromEntries(a.accounts.entries())),
    async readChange(after: string, id = 1) {
      for await (const change of cluster.node(id).changes("a", { after })) return change;
      return assert.fail("the feed has ended");
    },
    [Symbol.asyncDispose]: () => cluster.end(),
  };
}
