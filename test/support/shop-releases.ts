/** Releases of a shop whose tables have any names. A repeated order receives its first number. */
import {
  defineMachine,
  type State,
  type TableDeclaration,
  type Transaction,
  table,
} from "../../src/app/index.ts";

type Tables = Record<string, TableDeclaration<string, bigint>>;

export type Shop = ReturnType<typeof createShop>;

/**
 * The command stores each new order in all tables, and looks for a repeated one in the first.
 * @param names the stored name of each table, by its name in the code
 * @param options further options of `defineMachine`
 */
export function createShop(names: Readonly<Record<string, string>>, options: object = {}) {
  const state: Tables = {};
  for (const [name, storedName] of Object.entries(names)) {
    const declared = table<string, bigint>();
    state[name] = name === storedName ? declared : declared.storedAs(storedName);
  }
  const buy = (tables: State<Tables>, { order }: { order: string }, tx: Transaction): bigint => {
    const known = Object.values(tables)[0]?.get(order);
    if (known !== undefined) return known;
    const number = tx.nextNumber("receipts", { first: 1n });
    for (const each of Object.values(tables)) each.set(order, number);
    return number;
  };
  return defineMachine({ state, commands: { buy }, ...options });
}
