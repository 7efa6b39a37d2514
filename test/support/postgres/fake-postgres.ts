/**
 * The store's two tables in memory. It recognises each statement by a phrase, and does what the
 * statement is meant to do. Only the process tests check the SQL itself.
 */
import type { StoredItem } from "../../../src/backends/stores/postgres/statements.ts";

export class FakePostgres {
  /** The identity of the tables, in the order in which the store reads its parts. */
  readonly home = { cluster: 1, timeline: 1, database: 1, head: 1, items: 1 };
  #row: Readonly<Record<"leader" | "token" | "home" | "blocked" | "state", unknown>> = {
    leader: null,
    token: "first",
    home: null,
    blocked: null,
    state: null,
  };
  #beat = 0;
  /** The items by their keys in hexadecimal. */
  #items = new Map<string, StoredItem>();
  #made = 0;

  /** Takes a backup, and returns a function that restores it. */
  copy(): () => void {
    const row = this.#row;
    const items = new Map(this.#items);
    return () => {
      this.#row = row;
      this.#items = items;
    };
  }

  query(sql: string, values: readonly unknown[]): readonly object[] {
    if (sql.startsWith("with h as")) return this.#commit(values);
    if (sql.startsWith("select leader")) return this.#read();
    if (sql.startsWith("select i.*")) return this.#readItems(values);
    if (sql.startsWith("select 1 from")) return [...this.#items.values()].slice(0, 1);
    if (sql.includes("set epoch =")) return this.#takeOver(values);
    if (sql.includes("set blocked =")) {
      const [blocked, token] = values;
      this.#row = { ...this.#row, blocked, token, leader: null };
      return [{ id: 1 }];
    }
    // The remaining queries inspect the server and the schema.
    if (sql.startsWith("select")) return [{ schema: true, head: true, items: true }];
    throw new Error(`the fake does not know this statement: ${sql}`);
  }

  #read(): readonly object[] {
    return [{ ...this.#row, beat: `${this.#beat}`, current: Object.values(this.home).join("/") }];
  }

  #readItems([token, after]: readonly unknown[]): readonly object[] {
    if (token !== this.#row.token) return [];
    const page = [...this.#items.values()]
      .filter(({ key }) => key.compare(after as Buffer) > 0)
      .sort((a, b) => a.key.compare(b.key))
      .slice(0, 5_000);
    return page.length > 0 ? page : [{ key: null }];
  }

  #takeOver([previous, beat, home, , state, token, leader]: readonly unknown[]): readonly object[] {
    if (previous !== this.#row.token || beat !== `${this.#beat}`) return [];
    this.#row = { leader, token, home, state, blocked: null };
    return [{ id: 1 }];
  }

  #commit([previous, token, state, home, ...arrays]: readonly unknown[]): readonly object[] {
    if (previous === this.#row.token) {
      this.#row = { ...this.#row, token, state, home };
      this.#beat += 1;
    }
    if (token !== this.#row.token) return this.#read();
    const [keys = [], values = [], deleted = []] = arrays as Buffer[][];
    for (const [at, key] of keys.entries()) {
      const made = this.#items.get(key.toString("hex"))?.made ?? `${++this.#made}`;
      this.#items.set(key.toString("hex"), { key, made, value: Buffer.from(values[at] ?? []) });
    }
    for (const key of deleted) this.#items.delete(key.toString("hex"));
    return this.#read();
  }
}
