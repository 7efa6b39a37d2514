/** An application's table in memory, and a server in this process, for tests of numbering. */
import {
  type AuditRow,
  type NumberingTable,
  OracleClient,
  type PendingRow,
} from "../../../src/client/index.ts";
import { addressOf, type ServedOptions, START_MS, serve } from "../oracle/served.ts";

export interface Invoice extends PendingRow {
  number: bigint | null;
}

/** A table without constraints, so that it cannot hide a duplicate. */
export class InvoiceTable {
  readonly rows = new Map<string, Invoice>();

  insert(id: PendingRow["id"], fields: Partial<Invoice> = {}): Invoice {
    const row = { id, key: "k", createdAt: new Date(START_MS), number: null, ...fields };
    this.rows.set(String(id), row);
    return row;
  }

  readonly pending = (limit: number): PendingRow[] =>
    [...this.rows.values()].filter(({ number }) => number === null).slice(0, limit);

  readonly store = (id: PendingRow["id"], number: bigint): void => {
    const row = this.rows.get(String(id));
    if (row !== undefined) row.number ??= number;
  };

  readonly operations = {
    pending: this.pending,
    read: (ids) => ids.flatMap((id) => structuredClone(this.rows.get(String(id))) ?? []),
    store: (rows) => {
      const unnumbered = rows.filter(({ id }) => this.rows.get(String(id))?.number === null);
      for (const { id, number } of unnumbered) this.store(id, number);
      return unnumbered;
    },
    highest: (key) => {
      const numbers = this.read(key).flatMap(({ number }) => number ?? []);
      return numbers.length === 0 ? null : Math.max(...numbers.map(Number));
    },
    list: (key) => this.read(key),
  } satisfies NumberingTable;

  /** A snapshot of the rows of one sequence. */
  read(key = "k"): AuditRow[] {
    return [...this.rows.values()].filter((row) => row.key === key).map((row) => ({ ...row }));
  }
}

export interface Oracle {
  readonly client: OracleClient;
  readonly clock: { now: number };
  /** Creates a further client, which `close` also closes. */
  connect(deadlineMs?: number): OracleClient;
  close(): Promise<void>;
}

export async function startOracle(options?: ServedOptions): Promise<Oracle> {
  const served = await serve(options);
  const clients: OracleClient[] = [];
  const connect = (deadlineMs = 60_000): OracleClient => {
    const client = OracleClient.connect(addressOf(served.server), { deadlineMs });
    clients.push(client);
    return client;
  };
  const close = async (): Promise<void> => {
    await Promise.all(clients.map((client) => client.close()));
    await served.close();
  };
  return { client: connect(), clock: served.clock, connect, close };
}
