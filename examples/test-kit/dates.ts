/**
 * `tx.now` follows the virtual date of a `TestCluster`, here across New Year.
 *
 *     npx tsx examples/test-kit/dates.ts
 */
import { defineMachine, table } from "tsoracle/app";
import { TestCluster } from "tsoracle/testing";

const billing = defineMachine({
  state: { invoices: table<string, string>() },
  commands: {
    issue({ invoices }, customer: string, tx) {
      const year = tx.now.getUTCFullYear();
      const id = `${year}/${tx.nextNumber(`invoices-${year}`, { first: 1n })}`;
      invoices.set(id, customer);
      return id;
    },
  },
});

const startDate = new Date("2030-12-31T12:00Z");
const cluster = await TestCluster.start({ machines: { billing }, startDate });
try {
  console.log(await cluster.node(1).machines.billing.issue("Ada"));
  await cluster.skip(24 * 60 * 60 * 1000);
  console.log(await cluster.node(1).machines.billing.issue("Grace"));
} finally {
  await cluster.end();
}
