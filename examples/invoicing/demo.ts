/**
 * Kills the leader of three processes while they issue invoices, and then checks every node.
 *
 *     npx tsx examples/invoicing/demo.ts
 */
import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { startCluster } from "./cluster.ts";
import type { Invoice } from "./service.ts";

const ORDERS = 200;

console.log("Starting an invoicing service on three processes.");
const { app, ids, start, kill, list, findLeader } = await startCluster();
const responses: Invoice[] = [];

async function issue(id: number): Promise<Invoice> {
  const order = { tenant: "acme", order: `order-${id}`, customer: "ada", cents: 1000 + id };
  // The client completes this call after the kill. The claim is for sending the order again.
  const claim = `issue/${order.tenant}/${order.order}`;
  const invoice = await app.machines.ledger.issue(order, { claim });
  responses.push(invoice);
  return invoice;
}

function show({ order, year, number }: Invoice): void {
  console.log(`  ${order} has invoice ${year}/${number}`);
}

for (const order of [1, 2]) show(await issue(order));

const leader = await findLeader();
const orders = Array.from({ length: ORDERS }, (_, index) => index + 1);
const issuing = orders.slice(2, -1).map(issue);
await setImmediate(); // The client sends them.
const inFlight = ORDERS - 1 - responses.length;
const killedAt = Date.now();
await kill(leader);
console.log(`Killed the leader, node ${leader}, with SIGKILL and ${inFlight} orders in flight.`);
await Promise.all(issuing);
console.log(`  the other two nodes completed them in ${Date.now() - killedAt} ms`);
show(await issue(ORDERS));

console.log(`Restarting node ${leader}, and sending all ${ORDERS} orders again.`);
start(leader);
await Promise.all(orders.map(issue));
for (const id of ids) {
  const stored = await list("acme", "ada", id);
  const gaps = stored.filter(({ year, number }, index) => {
    const previous = stored[index - 1];
    return number !== (previous?.year === year ? previous.number + 1 : 1);
  }).length;
  const byOrder = new Map(stored.map((invoice) => [invoice.order, invoice]));
  const lost = responses.filter((each) => !isDeepStrictEqual(each, byOrder.get(each.order))).length;
  console.log(
    `  node ${id}: ${stored.length} invoices, ${gaps} gaps or duplicates, ${lost} lost or changed`,
  );
  if (stored.length !== ORDERS || gaps + lost > 0) process.exit(1);
}
console.log("Every order has exactly one invoice. The code is in examples/invoicing/service.ts.");
process.exit();
