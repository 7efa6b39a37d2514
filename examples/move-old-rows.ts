/**
 * Frees memory by copying a year's invoices to other storage, and deleting those that have not
 * changed since. A deleted row does not protect against retries, so a repeated order would get a
 * second invoice.
 *
 *     npx tsx examples/move-old-rows.ts
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { type AppNode, defineMachine, startNode, table } from "tsoracle/app";

type Invoice = { id: string; year: number; number: bigint };
type Batch = [string, Invoice][];

const ledger = defineMachine({
  state: { invoices: table<string, Invoice>().indexed({ byYear: ["year"] }) },
  commands: {
    issue({ invoices }, { id, year }: { id: string; year: number }, tx) {
      if (invoices.has(id)) return;
      invoices.set(id, { id, year, number: tx.nextNumber("invoices", { first: 1n }) });
    },
    purge({ invoices }, batch: Batch) {
      for (const [id, copy] of batch) {
        if (isDeepStrictEqual(invoices.get(id), copy)) invoices.delete(id);
      }
    },
  },
});

/** @param store must be durable, and replace a row that it has already stored */
async function moveYear(
  node: AppNode<{ ledger: typeof ledger }>,
  year: number,
  store: (batch: Batch) => Promise<void>,
): Promise<void> {
  for (;;) {
    // The rows are selected with `prefix`, because a wrong value of `before` could match every row.
    const { entries } = await node.read(({ ledger }) =>
      ledger.invoices.index("byYear").page({ prefix: [year], limit: 500 }),
    );
    if (entries.length === 0) return;
    await store(entries);
    await node.machines.ledger.purge(entries);
  }
}

const directory = await mkdtemp(join(tmpdir(), "move-old-rows-"));
const node = await startNode({ directory, machines: { ledger }, init: true });
await node.machines.ledger.issue({ id: "order-1", year: 2026 });
await node.machines.ledger.issue({ id: "order-2", year: 2027 });
// A real application writes the batch to its database or bucket here.
await moveYear(node, 2026, async (batch) => console.log(`stored ${batch.map(([id]) => id)}`));
console.log(`kept ${await node.read(({ ledger }) => ledger.invoices.keys())}`);
await node.close();
await rm(directory, { recursive: true });
