/**
 * Publishes the ledger's outbox. An invoice leaves it only after the broker has acknowledged it, so
 * a crash or a change of leader can repeat an invoice, but cannot lose one.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { channel } from "tsoracle";
import type { Host } from "./host.ts";
import { encode, type Invoice } from "./ledger.ts";

const BATCH = 200;
const IDLE_MS = 50;
const RETRY_MS = 1_000;

/** Sends invoices in order, and resolves once all of them are durable. */
export type Publish = (invoices: readonly Invoice[]) => Promise<unknown>;

/** Publishes whenever this host leads, until the process exits. */
export async function publishOutbox(
  { log, ledger }: Host,
  publish: Publish,
  leads: () => boolean,
): Promise<never> {
  const commands = channel(log, "ledger");
  for (;;) {
    const invoices = leads() ? [...ledger.outbox.values()].slice(0, BATCH) : [];
    if (invoices.length === 0) {
      await sleep(IDLE_MS);
      continue;
    }
    try {
      await publish(invoices);
      const ids = invoices.map(({ order }) => order);
      const outcome = await commands.propose(encode({ type: "outbox-sent", ids }));
      if (outcome.type !== "applied") throw new Error(`their removal is ${outcome.type}`);
    } catch (error) {
      console.error(`${invoices.length} invoices will be published again: ${error}`);
      await sleep(RETRY_MS);
    }
  }
}

/**
 * Publishes the invoices from a number again, after the broker has lost messages that had already
 * left the outbox. It changes no state, so it works on any host. Returns their count.
 */
export async function republish(
  { log, ledger }: Host,
  publish: Publish,
  from: number,
): Promise<number> {
  await log.barrier();
  const invoices = ledger.listInvoices(from);
  for (let start = 0; start < invoices.length; start += BATCH) {
    await publish(invoices.slice(start, start + BATCH));
  }
  return invoices.length;
}
