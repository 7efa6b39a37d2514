/** The connections of a Node application to PostgreSQL, which are the same on every side. */
import pg from "pg";

const CONNECTIONS = 16;

/** Connections stay open while the other side is measured. */
export function createPool(url: string): pg.Pool {
  return new pg.Pool({ connectionString: url, max: CONNECTIONS, idleTimeoutMillis: 0 });
}
