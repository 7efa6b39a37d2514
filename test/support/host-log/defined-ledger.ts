/** A small defined machine for a host's log, and functions that inspect it. */
import { defineMachine, type EmbeddedApp, table } from "../../../src/app/index.ts";
import { decodeRecord } from "../../../src/backends/host-log/record.ts";
import type { Entry } from "../../../src/backends/host-log/replica.ts";

/** `issue` does not look for its order, so a call that runs twice leaves two invoices. */
export const ledger = defineMachine({
  state: { invoices: table<bigint, string>() },
  feed: { retentionBytes: 1_000_000 },
  commands: {
    issue({ invoices }, order: string, tx) {
      const number = tx.nextNumber("invoices", { first: 1n });
      invoices.set(number, order);
      return number;
    },
  },
});

/** Returns each invoice as its number and its order, such as `"1 a"`. */
export function readInvoices(
  app: Pick<EmbeddedApp<{ ledger: typeof ledger }>, "read">,
): Promise<string[]> {
  return app.read((views) => [...views.ledger.invoices.entries()].map((entry) => entry.join(" ")));
}

/** Returns the messages that were relayed through these entries. */
export function listMessages(entries: readonly Pick<Entry, "bytes">[]): Uint8Array[] {
  return entries.flatMap(({ bytes }) => {
    const { body } = decodeRecord(bytes);
    return body.type === "messages" ? body.messages : [];
  });
}
