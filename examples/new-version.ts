/**
 * Migrates a ledger to version 2, which adds balances that agree with the invoices from the start.
 * docs/guides/application-upgrades.md has the rules for a rollout.
 *
 *     npx tsx examples/new-version.ts
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defineMachine, startNode, table } from "tsoracle/app";

type Order = { id: string; customer: string; cents: number };

const v1 = defineMachine({
  state: { invoices: table<bigint, Order & { issuedAt: Date }>() },
  commands: {
    issue({ invoices }, order: Order, tx) {
      const number = tx.nextNumber("invoices", { first: 1n });
      invoices.set(number, { ...order, issuedAt: tx.now });
    },
  },
});

const v2 = defineMachine({
  version: 2,
  previous: v1,
  state: { ...v1.state, balances: table<string, number>() },
  changedTables: [],
  migrate({ balances }, previous) {
    for (const { customer, cents } of previous.invoices.values()) {
      balances.set(customer, (balances.get(customer) ?? 0) + cents);
    }
  },
  commands: {
    issue({ invoices, balances }, order: Order, tx) {
      const number = tx.nextNumber("invoices", { first: 1n });
      invoices.set(number, { ...order, issuedAt: tx.now });
      balances.set(order.customer, (balances.get(order.customer) ?? 0) + order.cents);
    },
  },
});

const directory = await mkdtemp(join(tmpdir(), "new-version-"));
const before = await startNode({ directory, machines: { ledger: v1 }, init: true });
const order = { id: "order-1", customer: "acme", cents: 1200 };
await before.machines.ledger.issue(order, { claim: order.id });
await before.close();

const node = await startNode({ directory, machines: { ledger: v2 } });
await node.machines.ledger.issue(order, { claim: order.id }); // Its claim survives the migration.
const owed = await node.read(({ ledger }) => {
  if (node.status().machines[0]?.version === 2) return ledger.balances.get("acme") ?? 0;
  // In a cluster, version 1 stays active until the last member is upgraded.
  const invoices = ledger.invoices.values().filter(({ customer }) => customer === "acme");
  return invoices.reduce((sum, { cents }) => sum + cents, 0);
});
console.log(`acme owes ${owed} in version ${node.status().machines[0]?.version}`);
await node.close();
await rm(directory, { recursive: true });
