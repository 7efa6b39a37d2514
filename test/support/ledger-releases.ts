/** Three releases of a ledger. It has no idempotency of its own, so a repeated command shows. */
import { defineMachine, type State, type Transaction, table } from "../../src/app/index.ts";

export interface Entry {
  readonly id: number;
  readonly at: bigint;
  readonly version: number;
}

export interface Order {
  readonly id: number;
  readonly fails?: boolean;
}

const state = { records: table<bigint, Entry>() };

function record({ records }: State<typeof state>, order: Order, tx: Transaction, version: number) {
  const number = tx.nextNumber("records", { first: 1n });
  records.set(number, { id: order.id, at: tx.timestamp, version });
  if (order.fails) tx.refuse("as ordered");
  return number;
}

const issue = (tables: State<typeof state>, order: Order, tx: Transaction) =>
  record(tables, order, tx, 1);

export const v1 = defineMachine({ state, commands: { issue } });

/** Adds a command, which needs no new version. */
export const v1b = defineMachine({ state, commands: { issue, reissue: issue } });

const state2 = { ...state, numbers: table<number, bigint>() };

function issue2(tables: State<typeof state2>, order: Order, tx: Transaction): bigint {
  const number = record(tables, order, tx, 2);
  tables.numbers.set(order.id, number);
  return number;
}

export const v2Parts = { version: 2, state: state2, commands: { issue: issue2, reissue: issue2 } };

export const v2 = defineMachine({
  ...v2Parts,
  previous: v1b,
  migrate({ numbers }, { records }) {
    for (const [number, { id }] of records.entries()) numbers.set(id, number);
  },
});
