/** The application of the whole-life simulation, in each of its releases. */
import { defineMachine, type Machine, type Transaction, table } from "../../../src/app/index.ts";
import { HandWrittenLedger } from "../hand-written-ledger.ts";

/** The hand-written machine, and the sequence that it uses. */
export const LEDGER = "ledger";
export const ORDERS = "orders";
export const MACHINES = ["a", "b", "c", LEDGER] as const;
/** The sequence of the command `put`. */
export const SEQUENCE = "shared";
/** The first sequence of `getSeq`, whose numbers are in no feed. */
export const TICKETS = "tickets";
/** The number of keys in the table `rows`, which commands overwrite and delete. */
export const KEYS = 4;

export const ACCOUNTS = [0, 1, 2];
export const OPENING_BALANCE = 100;
export const AMOUNT = 10;

export interface Account {
  readonly cents: number;
  readonly padding: string;
}

export interface Transfer {
  readonly from: number;
  readonly to: number;
  readonly bytes: number;
}

export interface Release {
  /** The version of `a`, which is the only machine that migrates or declares a feed. */
  readonly version: number;
  readonly hasC: boolean;
  readonly isBRetired: boolean;
  readonly hasLedger: boolean;
}

/** The processor that all simulated nodes share. A deployment connects it to its virtual time. */
export const processor = { spend: (_ms: number): void => undefined };

const state = {
  log: table<number, bigint>(),
  rows: table<number, number>(),
  accounts: table<number, Account>(),
  texts: table<number, string>(),
};

/** Returns the options of a node that runs a release. */
export function toOptions({ version, hasC, isBRetired, hasLedger }: Release) {
  const machines: Record<string, Machine> = {
    a: defineVersion(version, { retentionBytes: 4_000 }),
    ...(!isBRetired && { b: defineVersion(1) }),
    ...(hasC && { c: defineVersion(1) }),
  };
  const expose = Object.fromEntries(
    Object.keys(machines).map((name) => [name, ["put", "transfer", "work", "report"]]),
  );
  // The type omits the ledger, because a node offers `consume` and `changes` only for the others.
  const create = (): typeof machines =>
    hasLedger ? Object({ ...machines, [LEDGER]: new HandWrittenLedger() }) : machines;
  return { machines: create, expose, retired: isBRetired ? ["b"] : [] };
}

function defineVersion(version: number, feed?: { retentionBytes: number }): Machine {
  return defineMachine({
    state,
    ...(feed && { feed }),
    ...(version > 1 && {
      version,
      previous: defineVersion(version - 1, feed),
      migrate: ({ log }: { log: { set(key: number, row: bigint): void } }) => log.set(-version, 0n),
    }),
    commands: {
      put({ log, rows, texts }, { id, bytes }: { id: number; bytes: number }, tx: Transaction) {
        const number = tx.nextNumber(SEQUENCE, { first: 1n });
        log.set(id, number);
        rows.set(id % KEYS, id);
        rows.delete((id + 1) % KEYS);
        texts.set(0, "x".repeat(bytes));
        return { number, timestamp: tx.timestamp, nowMs: tx.now.getTime() };
      },
      transfer({ accounts }, { from, to, bytes }: Transfer) {
        const add = (key: number, amount: number) => {
          const cents = (accounts.get(key)?.cents ?? OPENING_BALANCE) + amount;
          accounts.set(key, { cents, padding: "x".repeat(bytes) });
        };
        add(from, -AMOUNT);
        add(to, AMOUNT);
      },
      purge({ rows }) {
        for (const key of rows.keys()) rows.delete(key);
      },
      remember: ({ texts }, text: string) => texts.set(1, text),
      forget({ texts }) {
        const text = texts.get(1);
        texts.delete(1);
        return text;
      },
      work: (_, ms: number) => processor.spend(ms),
    },
    queries: { report: (_, ms: number) => processor.spend(ms) },
  });
}
