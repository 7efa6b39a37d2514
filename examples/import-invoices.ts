/**
 * Imports the invoices of another system with their numbers, and then continues their series.
 * `docs/guides/commands.md` has the rules for an import.
 *
 * On a log that you already run, add `importBatch` to your machine, and call it before your HTTP
 * server listens. Remove that call once the import has finished.
 *
 *     npx tsx examples/import-invoices.ts
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defineMachine, startNode, table } from "tsoracle/app";

type Invoice = { id: string; number: bigint };

const ledger = defineMachine({
  state: { invoices: table<string, Invoice>() },
  commands: {
    importBatch({ invoices }, batch: Invoice[], tx) {
      for (const invoice of batch) {
        const { id, number } = invoice;
        const known = invoices.get(id);
        if (known?.number === number) continue; // The batches of two runs can overlap.
        if (known !== undefined) throw tx.refuse(`${id} already has another invoice`);
        const next = tx.nextNumber("invoices", { first: number });
        if (next !== number) throw tx.refuse(`${id} has number ${number}, but ${next} is next`);
        invoices.set(id, invoice);
      }
    },
    issue({ invoices }, id: string, tx) {
      // An imported order has no claim, so only its row prevents a second invoice.
      if (!invoices.has(id)) {
        invoices.set(id, { id, number: tx.nextNumber("invoices", { first: 1n }) });
      }
      return invoices.get(id)?.number;
    },
  },
});

const directory = mkdtempSync(join(tmpdir(), "tsoracle-import-"));
const node = await startNode({ directory, machines: { ledger }, init: true });
const existing = [41n, 42n, 43n].map((number) => ({ id: `old-${number}`, number }));
for (let at = 0; at < existing.length; at += 500) {
  await node.machines.ledger.importBatch(existing.slice(at, at + 500));
}
console.log(`the next invoice is ${await node.machines.ledger.issue("new")}`);
await node.close();
rmSync(directory, { recursive: true });
