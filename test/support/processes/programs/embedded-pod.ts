/**
 * An `embedMachines` application on PostgreSQL, whose callers issue invoices until SIGTERM. It prints
 * each answer as `NUMBER ORDER`, and publishes the same line to a file. No caller retries, so a
 * failed call ends the process with an error.
 */
import { randomUUID } from "node:crypto";
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { openHostLog } from "tsoracle";
import { defineMachine, embedMachines, table } from "tsoracle/app";
import { createPostgresLog } from "tsoracle/logs/postgres";

/** The program's argument, as JSON. */
export interface PodSettings {
  readonly url: string;
  readonly publishedFile: string;
  readonly node: number;
  readonly init: boolean;
  readonly callers: number;
}

const ORDER_INTERVAL_MS = 50;
/** A call may have to wait for several elections on a busy machine. */
const LIMITS = { deadlineMs: 45_000 };

const { url, publishedFile, node, init, callers }: PodSettings = JSON.parse(process.argv[2] ?? "");

const ledger = defineMachine({
  state: { invoices: table<string, bigint>() },
  feed: { retentionBytes: 64_000_000 },
  commands: {
    // The command is not idempotent, so a call that took effect twice would leave a gap.
    issue({ invoices }, order: string, tx) {
      const number = tx.nextNumber("invoices", { first: 0n });
      invoices.set(order, number);
      return number;
    },
  },
});

const backend = await createPostgresLog({ connection: url, deletesEntries: true });
const { machine, start } = embedMachines({ ledger });
const app = await start(await openHostLog({ backend, machine, node, init, snapshotEntries: 50 }));
app.consume(
  "ledger",
  "publisher",
  ({ writes }) => {
    for (const write of writes) {
      if (write.type === "set") appendFileSync(publishedFile, `${write.row} ${write.key}\n`);
    }
  },
  { from: "start" },
);

const terminated = new AbortController();
process.on("SIGTERM", () => {
  terminated.abort();
  void issue(); // At least this call is in flight when the application closes.
  void app.close();
});
await Promise.all([app.done, ...Array.from({ length: callers }, callUntilTerminated)]);
await backend.close();

async function callUntilTerminated(): Promise<void> {
  while (!terminated.signal.aborted) await Promise.all([issue(), sleep(ORDER_INTERVAL_MS)]);
}

async function issue(): Promise<void> {
  const order = randomUUID();
  process.stdout.write(`${await app.machines.ledger.issue(order, LIMITS)} ${order}\n`);
}
