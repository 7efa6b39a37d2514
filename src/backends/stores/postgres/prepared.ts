/**
 * A statement that each PostgreSQL session plans once. It uses SQL's PREPARE, because a statement
 * that is prepared through the protocol needs several messages (see `literals.ts`).
 */
import { createHash } from "node:crypto";
import type { Result, StoreConnection } from "./connection.ts";
import { PostgresError } from "./failures.ts";
import { quote, type Value } from "./literals.ts";

const UNKNOWN_STATEMENT = "26000";
/**
 * A plan that was made for a small table would otherwise keep scanning it after it has grown. The
 * penalty of a scan that cannot be avoided must not trigger JIT compilation.
 */
const PLANNING =
  "set local plan_cache_mode = force_generic_plan; set local enable_seqscan = off; set local jit = off";

export class Prepared {
  readonly #name: string;
  readonly #ensure: string;
  /** Behind a pooler, each transaction of a connection can get another session. */
  readonly #connections = new WeakMap<StoreConnection, "prepared" | "pooled">();

  constructor(text: string) {
    // Other servers, schemas and releases may share a pooled session, so the text determines the name.
    const name = `tsoracle_${createHash("sha256").update(text).digest("hex").slice(0, 32)}`;
    this.#name = name;
    this.#ensure = `do ${quote(`begin
      if not exists (select from pg_prepared_statements where name = '${name}') then
        execute ${quote(`prepare ${name} as ${text}`)};
      end if; end`)}`;
  }

  /** Must not be used in an open transaction, which a missing statement would abort. */
  async run<Row>(
    connection: StoreConnection,
    values: readonly Value[],
    leftMs: () => number,
  ): Promise<Result<Row>> {
    const execute = `${PLANNING}; execute ${this.#name}(${values.map((_, index) => `$${index + 1}`).join()})`;
    if (this.#connections.get(connection) === "prepared") {
      try {
        return await connection.query<Row>(execute, values, leftMs());
      } catch (error) {
        if (!(error instanceof PostgresError) || error.code !== UNKNOWN_STATEMENT) throw error;
        this.#connections.set(connection, "pooled");
      }
    }
    const result = await connection.query<Row>(`${this.#ensure}; ${execute}`, values, leftMs());
    if (!this.#connections.has(connection)) this.#connections.set(connection, "prepared");
    return result;
  }
}
