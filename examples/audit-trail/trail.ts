/** Records who ran each command and why, without the keys and rows that it wrote. */
import { open } from "node:fs/promises";
import type { Change } from "tsoracle/app";

/** The fields that the trail needs, from a change of any machine. */
type AnyChange = Omit<Change, "writes" | "timestamp"> & { writes: readonly { table: string }[] };

export async function appendToTrail(path: string, change: AnyChange): Promise<void> {
  const { cursor, time, command, user, reason, reverts } = change;
  const tables = [...new Set(change.writes.map(({ table }) => table))];
  const numbers = change.numbers.map(({ key, start, count }) => [key, `${start}`, count]);
  const entry = { cursor, time, command, user, reason, reverts, tables, numbers };
  const file = await open(path, "a");
  try {
    await file.appendFile(`${JSON.stringify(entry)}\n`);
    await file.sync(); // The line must be durable before the cursor advances.
  } finally {
    await file.close();
  }
}
