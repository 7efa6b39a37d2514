/** A machine whose commands have no check for repeats, so one that runs twice takes two numbers. */
import { defineMachine, type Table, type Transaction, table } from "../../../../src/app/index.ts";
import type { AppNode } from "../../../../src/app/node/node.ts";
import { CLAIMS_TABLE } from "../../../../src/machine/tables/catalog.ts";

interface Tables {
  readonly receipts: Pick<Table<number, { order: unknown }>, "set" | "size">;
  readonly people: Pick<Table<number, { email: string }>, "set">;
}

function pay({ receipts }: Tables, order: unknown, tx: Transaction): number {
  const number = Number(tx.nextNumber("receipts", { first: 1n }));
  receipts.set(number, { order });
  return number;
}

export const SHOP = {
  state: {
    receipts: table<number, { order: unknown }>(),
    people: table<number, { email: string }>().indexed({
      byEmail: { fields: ["email"], unique: true },
    }),
  },
  feed: { retentionBytes: 1_000_000 },
  commands: {
    pay,
    refund: pay,
    count: ({ receipts }: Tables) => receipts.size,
    echo: (_: Tables, text: string) => text,
    reverse: (_: Tables, text: string) => [...text].reverse().join(""),
    register: ({ people }: Tables, [id, email]: [number, string]) => people.set(id, { email }),
    refuse: (_: Tables, message: string, tx: Transaction): number => tx.refuse(message),
    /** Fails after its writes, until there is an earlier receipt. */
    paySecond(tables: Tables, ending: "refuse" | "throw", tx: Transaction): number {
      const number = pay(tables, ending, tx);
      if (number > 1) return number;
      if (ending === "refuse") tx.refuse("too early");
      throw new Error("too early");
    },
  },
};

export const shop = defineMachine(SHOP);

export function countClaims(node: Pick<AppNode, "parts">, machine = "shop"): number {
  const { state } = node.parts.application.findMachine(machine).machine;
  return state.tables.get(CLAIMS_TABLE)?.size ?? 0;
}

/** Resolves to the result of a call, or to the code of its error. */
export function settle(call: Promise<unknown>): Promise<unknown> {
  return call.catch((error: unknown) => Object(error).code);
}
