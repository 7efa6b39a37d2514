/**
 * One active worker among three processes. The lease decides which worker runs, and PostgreSQL
 * checks the lease's token on every write. The first worker is paused just before a write, and that
 * write is rejected when it resumes. Requires PostgreSQL's server programs (Debian's package
 * `postgresql`), and takes about 15 seconds. `docs/guides/leases.md` explains the pattern.
 *
 *     npx tsx examples/active-worker.ts
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import pg from "pg";
import { memoryDriver } from "tsoracle";
import { type HeldLease, OracleClient, OracleError } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { startLocalPostgres } from "./local-postgres.ts";

const SCHEMA = `
  CREATE TABLE fences (name text PRIMARY KEY, token bigint NOT NULL);
  INSERT INTO fences VALUES ('reporter', 0);
  CREATE TABLE reports (id serial PRIMARY KEY, worker text NOT NULL);`;

/**
 * Inserts a row unless a greater token has been used. It is a single statement, so a worker that is
 * paused cannot keep the fence's row locked.
 */
const FENCED_INSERT = `
  WITH fence AS (
    UPDATE fences SET token = $1 WHERE name = 'reporter' AND token <= $1 RETURNING token
  )
  INSERT INTO reports (worker) SELECT $2 FROM fence`;

/** A worker's message to the process that runs the demonstration. */
interface WorkerEvent {
  readonly name: string;
  readonly type: "started" | "active" | "rejected" | "lost";
  readonly text: string;
}

/** Waits for the lease and works under it, until the process receives SIGTERM. */
async function runWorker(name: string, endpoint: string, databaseUrl: string): Promise<void> {
  const client = OracleClient.connect(endpoint);
  const database = new pg.Pool({ connectionString: databaseUrl });
  database.on("error", (error) => console.error(`an idle connection has failed: ${error}`));
  const shutdown = new AbortController();
  const { signal } = shutdown;
  process.on("SIGTERM", () => shutdown.abort());
  let mustPause = false;
  process.on("message", () => (mustPause = true));
  const report = (type: WorkerEvent["type"], text: string) => process.send?.({ name, type, text });

  async function work(lease: HeldLease): Promise<void> {
    for (let written = 0; ; written++) {
      lease.assertHeld();
      // No check can rule out a pause at this point, such as a long garbage collection.
      if (mustPause) process.kill(process.pid, "SIGSTOP");
      mustPause = false;
      const { rowCount } = await database.query(FENCED_INSERT, [lease.token, name]);
      if (rowCount === 0) return void report("rejected", "is rejected by the database");
      if (written === 0) report("active", `is active with token ${lease.token}`);
      await setTimeout(100, undefined, { signal: lease.signal });
    }
  }

  report("started", "has started");
  while (!signal.aborted) {
    try {
      await client.withLease("reporter", { ifHeld: "wait", signal }, work);
    } catch (error) {
      if (signal.aborted) break;
      if (!(error instanceof OracleError) || error.code !== "TSO_LEASE_LOST") throw error;
      report("lost", "has lost the lease, and waits for it again");
    }
  }
  await Promise.all([client.close(), database.end()]);
  process.disconnect?.();
}

async function demonstrate(): Promise<void> {
  const { url } = await startLocalPostgres();
  const database = new pg.Client(url);
  await database.connect();
  await database.query(SCHEMA);
  // In production, use a durable driver. This one forgets its leases when the process exits.
  const driver = memoryDriver();
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0", heartbeatMs: 0 });

  const events: WorkerEvent[] = [];
  const hasReported = (type: WorkerEvent["type"], ...names: string[]) =>
    events.some((event) => event.type === type && names.includes(event.name));
  async function until(type: WorkerEvent["type"], ...names: string[]): Promise<void> {
    const signal = AbortSignal.timeout(60_000);
    while (!hasReported(type, ...names)) await setTimeout(10, undefined, { signal });
  }
  function start(name: string) {
    const worker = fork(fileURLToPath(import.meta.url), [name, server.address ?? "", url]);
    worker.on("message", (event: WorkerEvent) => {
      events.push(event);
      console.log(`  ${name} ${event.text}`);
    });
    worker.on("exit", (code, signal) => {
      if (code === 0) return;
      console.error(`worker ${name} has ended with ${signal ?? `code ${code}`}`);
      process.exit(1);
    });
    process.prependListener("exit", () => worker.kill("SIGKILL"));
    return worker;
  }

  console.log("three workers start:");
  const a = start("A");
  await until("active", "A");
  const b = start("B");
  const c = start("C");
  await Promise.all([until("started", "B"), until("started", "C")]);

  console.log("A is paused between assertHeld() and its write, until its lease has expired:");
  a.send("pause");
  await until("active", "B", "C");

  console.log("A resumes:");
  a.kill("SIGCONT");
  await until("lost", "A");

  console.log("A and the active worker shut down, which releases the lease:");
  const [active, last] = hasReported("active", "B") ? [b, c] : [c, b];
  for (const worker of [a, active]) {
    worker.kill("SIGTERM");
    await once(worker, "exit");
  }
  await Promise.all([until("active", "B"), until("active", "C")]);
  last.kill("SIGTERM");
  await once(last, "exit");

  const { rows } = await database.query<{ worker: string }>("SELECT * FROM reports ORDER BY id");
  const turns = rows.filter(({ worker }, index) => worker !== rows[index - 1]?.worker);
  console.log(`the rows were written by ${turns.map(({ worker }) => worker).join(", then ")}`);
  await Promise.all([database.end(), server.close()]);
  await driver.close();
}

const [name, endpoint = "", databaseUrl = ""] = process.argv.slice(2);
await (name === undefined ? demonstrate() : runWorker(name, endpoint, databaseUrl));
