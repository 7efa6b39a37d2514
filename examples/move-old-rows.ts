/**
 * Frees memory by copying a year's invoices to other storage, and deleting those that have not
 * changed since. Their claims stay, so a repeated order does not get a second invoice.
 *
 *     npx tsx examples/move-old-rows.ts
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { type AppNode, defineMachine, startNode, table } from "tsoracle/app";

type Invoice = { order: string; year: number };
type Batch = [number: bigint, Invoice][];

const ledger = defineMachine({
  state: { invoices: table<bigint, Invoice>().indexed({ byYear: ["year"] }) },
  commands: {
    issue({ invoices }, invoice: Invoice, tx) {
      const number = tx.nextNumber("invoices", { first: 1n });
      invoices.set(number, invoice);
      return number;
    },
    purge({ invoices }, batch: Batch) {
      for (const [number, copy] of batch) {
        if (isDeepStrictEqual(invoices.get(number), copy)) invoices.delete(number);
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
const issue = (order: string, year: number) =>
  node.machines.ledger.issue({ order, year }, { claim: order });
await issue("order-1", 2026);
await issue("order-2", 2027);
// A real application writes the batch to its database or bucket here.
await moveYear(node, 2026, async (batch) => console.log(`stored ${batch.map(([key]) => key)}`));
console.log(`order-1 still has invoice ${await issue("order-1", 2026)}`);
console.log(`kept ${await node.read(({ ledger }) => ledger.invoices.keys())}`);
await node.close();
await rm(directory, { recursive: true });
