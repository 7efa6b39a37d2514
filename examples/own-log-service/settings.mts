/** The log, the port and the receiver of invoices. Edit this file for your own servers. */
import { createPostgresLog } from "tsoracle/logs/postgres";

export const node = Number(process.env["NODE_ID"]);
export const port = 8000 + node;
export const init = process.argv.includes("--init");
export const backend = await createPostgresLog({
  connection: "postgres://billing@db.internal/billing?sslmode=verify-full",
  table: "events",
  snapshots: "snapshots",
});

export async function publish(order: string, number: bigint, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  // Send the invoice to your receiver with `signal`, and await the acknowledgement.
  console.log(`published invoice ${number} for ${order}`);
}
