/**
 * Two nodes issue and publish invoices on a log that the application supplies. An array stands in
 * for Kafka, JetStream or PostgreSQL, which docs/guides/your-own-log.md sets up.
 *
 *     npx tsx examples/own-log.ts
 */
import { setTimeout as sleep } from "node:timers/promises";
import { openHostLog } from "tsoracle";
import { type Change, defineMachine, embedMachines, table } from "tsoracle/app";
import { createMemoryLog } from "./bring-your-own-log/memory-log.ts";

const ledger = defineMachine({
  state: { invoices: table<bigint, string>() },
  feed: {},
  commands: {
    issue({ invoices }, order: string, tx) {
      const number = tx.nextNumber("invoices", { first: 1n });
      invoices.set(number, order);
      return number;
    },
  },
});

const backend = createMemoryLog();
/** An invoice can be published twice, so its receiver deduplicates by number. */
const published = new Set<bigint>();

const first = await startService(1, { init: true });
console.log(`node 1: order-1 has invoice ${await first.issue("order-1")}`);
const second = await startService(2, { init: false });
console.log(`node 2: order-2 has invoice ${await second.issue("order-2")}`);

await first.close();
console.log("stopped node 1, the leader");
for (const order of ["order-1", "order-3"]) {
  console.log(`node 2: ${order} has invoice ${await second.issue(order)}`);
}

while (published.size < 3) await sleep(10);
console.log(`published invoices ${[...published].join(", ")}`);
await second.close();

async function startService(node: number, { init }: { init: boolean }) {
  const { machine, start } = embedMachines({ ledger });
  const app = await start(await openHostLog({ backend, machine, node, init }));
  app.consume("ledger", "publisher", publish, { from: "start" });
  return {
    issue: (order: string) => app.machines.ledger.issue(order, { claim: order }),
    close: () => app.close(),
  };
}

function publish({ writes }: Change<typeof ledger.state>): void {
  for (const write of writes) {
    if (write.type === "set") published.add(write.key);
  }
}
