/** Three releases of a ledger. It has no idempotency of its own, so a repeated command shows. */
import { defineMachine, type State, type Transaction, table } from "../../src/app/index.ts";

export interface Entry {
  readonly id: number;
  readonly at: bigint;
  readonly version: number;
  readonly mark?: string;
}

export interface Order {
  readonly id: number;
  readonly fails?: boolean;
}

const state = { records: table<bigint, Entry>() };
const state2 = { ...state, numbers: table<number, bigint>() };

/** @param finish returns the result of a command, and what it adds to its entry */
export function createReleases<Result extends bigint | readonly unknown[]>(
  finish: (number: bigint) => { readonly result: Result; readonly mark?: string },
) {
  const record = (
    { records }: State<typeof state>,
    order: Order,
    tx: Transaction,
    version: number,
  ) => {
    const number = tx.nextNumber("records", { first: 1n });
    const { result, ...added } = finish(number);
    records.set(number, { id: order.id, at: tx.timestamp, version, ...added });
    if (order.fails) tx.refuse("as ordered");
    return { number, result };
  };
  const issue = (tables: State<typeof state>, order: Order, tx: Transaction) =>
    record(tables, order, tx, 1).result;
  const issue2 = (tables: State<typeof state2>, order: Order, tx: Transaction) => {
    const { number, result } = record(tables, order, tx, 2);
    tables.numbers.set(order.id, number);
    return result;
  };

  const sharedSequences = ["records"];
  const v1 = defineMachine({ state, sharedSequences, commands: { issue } });
  /** Adds a command, which needs no new version. */
  const v1b = defineMachine({ state, sharedSequences, commands: { issue, reissue: issue } });
  const v2Parts = {
    version: 2,
    state: state2,
    sharedSequences,
    commands: { issue: issue2, reissue: issue2 },
  };
  const v2 = defineMachine({
    ...v2Parts,
    previous: v1b,
    migrate({ numbers }, { records }) {
      for (const [number, { id }] of records.entries()) numbers.set(id, number);
    },
  });
  return { v1, v1b, v2, v2Parts };
}

export const { v1, v1b, v2, v2Parts } = createReleases((result) => ({ result }));
