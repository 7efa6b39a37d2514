/** The log is the table `events`, and consumers read the table `invoices`. */
import pg from "pg";
import { createPostgresLog } from "tsoracle/logs/postgres";
import type { Connection, ConnectionOptions } from "./connection.ts";

/** By default, `pg` waits indefinitely for a silent server, which would hold up the outbox. */
const PATIENCE = { connectionTimeoutMillis: 5_000, query_timeout: 5_000 };
const INSERT = "INSERT INTO invoices (message) SELECT json_array_elements($1)";

export async function connectPostgres(options: ConnectionOptions): Promise<Connection> {
  const { address, snapshots, deletesEntries } = options;
  const connection = { connectionString: address, ...options.client };
  const backend = await createPostgresLog({ connection, snapshots, deletesEntries });
  const pool = new pg.Pool({ ...PATIENCE, ...connection });
  pool.on("error", (error) => console.error(`an idle connection has failed: ${error}`));
  return { backend, publish: (invoices) => pool.query(INSERT, [JSON.stringify(invoices)]) };
}
