/**
 * The machine, which gives each order one invoice number. It looks the order up instead of relying
 * on a claim, because an invoice that was imported or put back has none.
 */
import { defineMachine, table } from "tsoracle/app";

export const ledger = defineMachine({
  state: {
    invoices: table<string, { number: bigint }>().indexed({
      byNumber: { fields: ["number"], unique: true },
    }),
  },
  feed: { retentionBytes: 64_000_000 },
  commands: {
    issue({ invoices }, order: string, tx) {
      if (!invoices.has(order)) {
        invoices.set(order, { number: tx.nextNumber("invoices", { first: 1n }) });
      }
      return invoices.get(order)?.number;
    },
  },
});
