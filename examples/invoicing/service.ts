/** Multi-tenant invoicing: the ledger and its HTTP API. Each tenant has a gapless series per year. */
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { HTTPException } from "hono/http-exception";
import { type AppNode, command, defineMachine, OracleError, table } from "tsoracle/app";
import { z } from "zod";

const Id = z.string().regex(/^[\w-]{1,64}$/);
const Ref = z.strictObject({ tenant: Id, order: Id });
const Order = Ref.extend({ customer: Id, cents: z.int().positive() });
const Lookup = z.strictObject({ tenant: Id, customer: Id, token: z.string().optional() });
/** A series ends at midnight in the business's time zone, whatever the zone of the host. */
const YEAR = new Intl.DateTimeFormat("en", { timeZone: "Europe/Berlin", year: "numeric" });

export type Invoice = z.infer<typeof Order> & { year: number; number: number; paid: boolean };
export type LedgerNode = AppNode<{ ledger: typeof ledger }>;

export const ledger = defineMachine({
  state: {
    invoices: table<[tenant: string, order: string], Invoice>().indexed({
      byCustomer: ["tenant", "customer", "year", "number"],
    }),
  },
  feed: { retentionBytes: 16_000_000 },
  commands: {
    issue: command(Order, ({ invoices }, input, tx) => {
      const { tenant, order, customer, cents } = input;
      const known = invoices.get([tenant, order]);
      if (known?.customer === customer && known.cents === cents) return known; // This is a retry.
      if (known !== undefined) throw tx.refuse(`order ${order} already has a different invoice`);
      const year = Number(YEAR.format(tx.now));
      const number = Number(tx.nextNumber(`invoices/${tenant}/${year}`, { first: 1n }));
      const invoice: Invoice = { ...input, year, number, paid: false };
      invoices.set([tenant, order], invoice);
      return invoice;
    }),
    pay: command(Ref, ({ invoices }, { tenant, order }, tx) => {
      const invoice = invoices.get([tenant, order]);
      if (invoice === undefined) throw tx.refuse("no such invoice", { code: "not-found" });
      invoice.paid = true;
      invoices.set([tenant, order], invoice);
      return invoice;
    }),
    // For invoices that are archived elsewhere, and whose orders can no longer be retried.
    purge: command(Ref, ({ invoices }, { tenant, order }, tx) => {
      if (invoices.get([tenant, order])?.paid === false) throw tx.refuse("the invoice is unpaid");
      return { purged: invoices.delete([tenant, order]) };
    }),
  },
});

export function createApi(node: LedgerNode) {
  const { issue, pay, purge } = node.machines.ledger;
  return new Hono()
    .use(bodyLimit({ maxSize: 4096 }))
    .put("/:tenant/invoices/:order", async (c) =>
      c.json(await issue({ ...(await c.req.json()), ...c.req.param() })),
    )
    .put("/:tenant/invoices/:order/payment", async (c) => c.json(await pay(c.req.param())))
    .delete("/:tenant/invoices/:order", async (c) => c.json(await purge(c.req.param())))
    .get("/:tenant/customers/:customer/invoices", async (c) => {
      const { tenant, customer, token } = Lookup.parse({ ...c.req.query(), ...c.req.param() });
      const { entries, next } = await node.read(({ ledger }) =>
        ledger.invoices.index("byCustomer").page({ prefix: [tenant, customer], limit: 100, token }),
      );
      return c.json({ invoices: entries.map(([, invoice]) => invoice), next });
    })
    .get("/role", (c) => c.json(node.status().role))
    .onError((error, c) => c.json({ error: error.message }, toStatus(error)));
}

function toStatus(error: Error) {
  if (error instanceof HTTPException) return error.status;
  if (error instanceof SyntaxError || error instanceof z.ZodError) return 400;
  if (!(error instanceof OracleError) || error.code === "TSO_COMMAND_FAILED") return 500;
  if (error.code === "TSO_INVALID_ARGUMENT") return 400;
  if (error.code === "TSO_COMMAND_REFUSED") return error.refusal?.code === "not-found" ? 404 : 409;
  return error.code === "TSO_LIMIT_REACHED" ? 507 : 503; // After 503, retry on any node.
}
