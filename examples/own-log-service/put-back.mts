/**
 * Puts lost invoices back after a recovery, from lines of `ORDER,NUMBER`. It is safe to repeat.
 *
 *     node put-back.mts FILE
 */
import { readFile } from "node:fs/promises";
import { openHostLog } from "tsoracle";
import { defineMachine, embedMachines } from "tsoracle/app";
import { ledger } from "./billing.mts";
import { backend } from "./settings.mts";

type Lost = { order: string; number: bigint; next: bigint };

const FIRST = 1n; // After an import, this is the lowest imported number.

// It has the ledger's tables, but cannot issue invoices.
const repair = defineMachine({
  state: ledger.state,
  commands: {
    putBack({ invoices }, { order, number, next }: Lost, tx) {
      const known = invoices.get(order)?.number;
      if (known === number) return;
      if (known !== undefined) throw tx.refuse(`the order already has number ${known}`);
      if (number >= next) throw tx.refuse(`the series has not passed it: ${next} is next`);
      const [owner] = invoices.index("byNumber").keys({ prefix: [number] });
      if (owner !== undefined) throw tx.refuse(`the number belongs to ${owner}`);
      invoices.set(order, { number });
    },
  },
});

const [file] = process.argv.slice(2);
if (!file) throw new Error("usage: put-back.mts FILE");
const lines = (await readFile(file, "utf8")).trim().split(/\r?\n/);
const rows = lines.map((line) => {
  const [, order, number] = /^([\w-]{1,100}),([1-9]\d*)$/.exec(line) ?? [];
  if (!order || !number) throw new Error(`expected ORDER,NUMBER, but found "${line}"`);
  return { order, number: BigInt(number) };
});

const { machine, oracle, start } = embedMachines({ ledger: repair });
const log = await openHostLog({ backend, machine, node: 100 });
const app = await start(log);
await log.lead();
const next = oracle.state.sequence("invoices")?.next ?? FIRST;
for (const { order, number } of rows) {
  await app.machines.ledger.putBack({ order, number, next }).catch((error) => {
    console.error(`${order},${number} failed: ${error.message}`);
    process.exitCode = 1;
  });
}
const count = await app.read(({ ledger }) => ledger.invoices.size);
console.log(`numbers without an invoice: ${next - FIRST - BigInt(count)}`);
await app.close();
await backend.close();
