/** The machines of a small application, which also serves as a module for `--machines`. */
import { defineMachine, table } from "../../src/app/index.ts";

const ledger = defineMachine({
  state: { invoices: table<string, bigint>() },
  commands: {
    issue({ invoices }, { order, key = "invoices" }: { order: string; key?: string }, tx) {
      const number = invoices.get(order) ?? tx.nextNumber(key, { first: 1n });
      invoices.set(order, number);
      return number;
    },
  },
});

export const machines = { ledger };

/** Its command takes the same numbers for new orders, but stores other rows. */
export const edited: typeof machines = {
  ledger: defineMachine({
    state: ledger.state,
    commands: {
      issue({ invoices }, { order }: { order: string; key?: string }, tx) {
        const number = tx.nextNumber("invoices", { first: 1n });
        invoices.set(order, -number);
        return number;
      },
    },
  }),
};
