/**
 * Replaces the hand-written ledger with a defined machine, and copies its rows.
 * `docs/guides/hand-written-service.md` has the steps.
 */
import { type LogBackend, openHostLog } from "tsoracle";
import { defineMachine, type EmbeddedApp, embedMachines, table } from "tsoracle/app";
import { Ledger } from "./invoices.ts";

type Invoice = { number: string; cents: number; paid?: boolean };

export const books = defineMachine({
  state: { invoices: table<string, Invoice>(), steps: table<string, boolean>() },
  commands: {
    issue({ invoices, steps }, { orderId, cents }: { orderId: string; cents: number }, tx) {
      // Until then, an order that is missing here may have a number in the old ledger.
      if (!steps.has("copied")) throw tx.refuse("the invoices are being copied: retry later");
      if (!invoices.has(orderId)) {
        invoices.set(orderId, { number: String(tx.nextNumber("invoices")), cents });
      }
      return invoices.get(orderId);
    },
    isCopied: ({ steps }) => steps.has("copied"),
    copy({ invoices, steps }, rows: (readonly [string, Invoice])[]) {
      if (steps.has("copied")) return; // A slower node must not overwrite later changes.
      for (const [orderId, invoice] of rows) invoices.set(orderId, invoice);
    },
    finishCopy: ({ steps }) => steps.set("copied", true),
  },
});

type App = EmbeddedApp<{ ledger: Ledger; books: typeof books }>;
type Commands = App["machines"]["books"];

/** Starts a node with both machines, and returns once the rows have been copied. */
export async function startAndCopy(backend: LogBackend, node: number): Promise<App> {
  const ledger = new Ledger();
  const { machine, start } = embedMachines({ ledger, books });
  const app = await start(await openHostLog({ backend, machine, node }));
  await copyRows(ledger, app.machines.books);
  return app;
}

export async function copyRows(ledger: Ledger, commands: Commands): Promise<void> {
  // This must be a command, not a read. Older nodes stop at its entry, so the ledger is then final.
  if (await commands.isCopied()) return;
  const rows = [...ledger.invoices];
  for (let at = 0; at < rows.length; at += 100) await commands.copy(rows.slice(at, at + 100));
  await commands.finishCopy();
}
