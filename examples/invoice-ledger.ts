/**
 * An invoice ledger on three processes. The leader is killed with SIGKILL while invoices are being
 * issued, and every order still has exactly one invoice, with no gap in the numbers. Then an edited
 * command is deployed node by node, and the earlier invoices stay as they were issued.
 * `docs/guides/application.md` explains the API.
 *
 *     npx tsx examples/invoice-ledger.ts
 */
import { randomUUID } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { defineMachine, table } from "tsoracle/app";
import { serve, startProcesses } from "./three-processes.ts";

type Order = { id: string; cents: number };
type Invoice = Order & { number: number; total: number; reference: string; issuedAt: string };

// This stands for an edit of the source: release 2 fixes the rounding of the tax.
const round = process.env["LEDGER_RELEASE"] === "2" ? Math.round : Math.floor;

const ledger = defineMachine({
  state: { invoices: table<number, Invoice>(), numberOfOrder: table<string, number>() },
  commands: {
    issue({ invoices, numberOfOrder }, { id, cents }: Order, tx) {
      // A client that received no response retries on another node.
      const known = numberOfOrder.get(id);
      if (known !== undefined) return invoices.get(known);
      if (!Number.isSafeInteger(cents) || cents <= 0) tx.refuse("the amount must be positive");
      const number = Number(tx.nextNumber("invoices", { first: 1n }));
      const total = round(cents * 1.19);
      const issuedAt = tx.now.toISOString();
      const invoice = { id, cents, number, total, reference: randomUUID(), issuedAt };
      invoices.set(number, invoice);
      numberOfOrder.set(id, number);
      return invoice;
    },
  },
});

async function demo(): Promise<void> {
  const { ids, start, restart, send, findLeader, kill } = await startProcesses(import.meta.url);
  const issue = (month: string): Promise<Invoice>[] =>
    Array.from({ length: 100 }, (_, n) =>
      send("POST /invoices", { id: `${month}-${n}`, cents: 999 + n }),
    );

  const received = await Promise.all(issue("march"));
  console.log("100 invoices are issued, through all three nodes");
  await send("POST /invoices", { id: "free", cents: 0 }).catch(({ message }) =>
    console.log(`an order is refused: ${message}`),
  );

  const leader = await findLeader();
  const issuing = issue("april");
  await Promise.race(issuing);
  kill(leader);
  console.log(`node ${leader} is the leader, and is killed while 100 more are being issued`);
  received.push(...(await Promise.all(issuing)));
  start(leader);
  received.push(...(await Promise.all(issue("april"))));
  console.log(`node ${leader} is restarted, and those 100 orders are sent again`);

  for (const id of ids) {
    await restart(id, { LEDGER_RELEASE: "2" });
    received.push(await send<Invoice>("POST /invoices", { id: `may-${id}`, cents: 999 }, id));
    console.log(`node ${id} runs release 2, which rounds the tax differently`);
  }
  const earlier = await send<Invoice>("POST /invoices", { id: "march-0", cents: 999 });
  const later = await send<Invoice>("POST /invoices", { id: "june-0", cents: 999 });
  received.push(later);
  console.log(`999 cents plus tax is now ${later.total}, and still ${earlier.total} for March`);

  for (const id of ids) {
    const stored = await send<Invoice[]>("GET /invoices", undefined, id);
    const orders = new Set(stored.map((invoice) => invoice.id)).size;
    const gaps = stored.filter(({ number }, index) => number !== index + 1).length;
    const changed = received.filter((each) => !isDeepStrictEqual(each, stored[each.number - 1]));
    console.log(
      `node ${id}: ${stored.length} invoices for ${orders} orders, ${gaps} out of sequence, ${changed.length} different from a response`,
    );
  }
  process.exit();
}

if (process.argv.length === 2) await demo();
else
  await serve({ ledger }, (node) => ({
    "POST /invoices": (order: Order) => node.machines.ledger.issue(order),
    "GET /invoices": () => node.read(({ ledger }) => ledger.invoices.values()),
  }));
