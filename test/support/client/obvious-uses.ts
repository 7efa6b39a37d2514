/** Small applications of the client's calls for leases, lists and numbering. */

import type {
  AuditReport,
  Numbering,
  OracleClient,
  StoredRow,
  WithLeaseOptions,
} from "../../../src/client/index.ts";

/** Long enough for no lease to expire on a busy machine, in ms. */
export const TTL_MS = 120_000;

export async function toArray<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Holds a lease from when it is granted until `release`. */
export class Holder {
  /** Rejects if the lease is refused. */
  readonly token: Promise<bigint>;
  hasStarted = false;
  readonly #released = Promise.withResolvers<void>();
  readonly #done: Promise<void>;

  constructor(client: OracleClient, name: string, ifHeld: WithLeaseOptions["ifHeld"]) {
    const started = Promise.withResolvers<bigint>();
    this.token = started.promise;
    this.#done = client.withLease(name, { ifHeld, ttlMs: TTL_MS }, async ({ token }) => {
      this.hasStarted = true;
      started.resolve(token);
      await this.#released.promise;
    });
    this.#done.catch(started.reject);
    this.token.catch(() => undefined); // a test may await it later
  }

  /** Returns the token. Rejects if the lease was refused or lost. */
  async release(): Promise<bigint> {
    this.#released.resolve();
    await this.#done;
    return this.token;
  }
}

/** Acquires a free lease, releases it, and returns its token. */
export function takeToken(client: OracleClient, name: string): Promise<bigint> {
  return new Holder(client, name, "fail").release();
}

/** A table of committed rows that need numbers from the sequence `key`. */
export class Orders {
  readonly rows: { readonly id: string; readonly key: string; readonly createdAt: Date }[];
  readonly numbers = new Map<string, bigint>();
  readonly #key: string;

  constructor(key: string, count: number) {
    this.#key = key;
    const createdAt = new Date();
    this.rows = Array.from({ length: count }, (_, at) => ({ id: `order-${at}`, key, createdAt }));
  }

  numbering(client: OracleClient, options: { readonly first?: bigint } = {}): Numbering<string> {
    return client.numbering({
      ...options,
      table: {
        pending: (limit) => this.rows.filter(({ id }) => !this.numbers.has(id)).slice(0, limit),
        read: (ids) => this.#list().filter(({ id }) => ids.includes(id)),
        store: (rows) => {
          for (const { id, number } of rows) {
            if (!this.numbers.has(id)) this.numbers.set(id, number);
          }
        },
        highest: () =>
          this.numbers.size === 0 ? null : Math.max(...[...this.numbers.values()].map(Number)),
        list: () => this.#list(),
      },
    });
  }

  audit(client: OracleClient): Promise<AuditReport> {
    return this.numbering(client).audit(this.#key);
  }

  #list(): StoredRow<string>[] {
    return this.rows.map((row) => ({ ...row, number: this.numbers.get(row.id) ?? null }));
  }
}
