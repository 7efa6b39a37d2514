/**
 * An `embedMachines` application, whose callers issue invoices until SIGTERM. Its consumer publishes
 * each invoice to a file, as `NUMBER ORDER`. No caller retries. The process never calls
 * `process.exit`, so it ends only if closing has released everything.
 *
 * `embedded-pods.ts` describes its argument, input and output. It is JavaScript, because tsx would
 * also compile the build that it loads, which takes seconds at each start.
 */
import { randomUUID } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const ORDER_INTERVAL_MS = 50;
/** A call may have to wait for several elections on a busy machine. */
const LIMITS = { deadlineMs: 45_000 };

const settings = JSON.parse(process.argv[2]);
const { openHostLog } = await import(locate(""));
const { defineMachine, embedMachines, table } = await import(locate("/app"));

const ledger = defineMachine({
  state: { invoices: table() },
  feed: { retentionBytes: 64_000_000 },
  commands: {
    // The command is not idempotent, so a call that took effect twice would leave a gap.
    issue({ invoices }, order, tx) {
      const number = tx.nextNumber("invoices", { first: 0n });
      invoices.set(order, number);
      return number;
    },
  },
});

const backend = await openBackend(settings.log);
const { machine, start } = embedMachines({ ledger });
const log = await openHostLog({
  backend,
  machine,
  node: settings.node,
  init: settings.init,
  electionTimeoutMs: settings.electionTimeoutMs,
  snapshotEntries: 50,
});
const app = await start(log);
app.consume(
  "ledger",
  "publisher",
  ({ writes }) => {
    for (const write of writes) {
      if (write.type !== "set") continue;
      appendFileSync(settings.publishedFile, `${write.row} ${write.key}\n`);
    }
  },
  { from: "start" },
);

let isCalling = true;
process.on("SIGTERM", () => {
  isCalling = false;
  void issue(); // At least this call is in flight when the application closes.
  void app.close();
});
createInterface(process.stdin).on("line", (request) => {
  if (request === "stop-calling") isCalling = false;
  // The test observes the roles, so it notices if another node has claimed at the same time.
  if (request === "lead") log.lead().catch((error) => process.stderr.write(`${error}\n`));
});
await Promise.all([app.done, reportRoles(), runCallers()]);
await backend.close();
process.stdin.destroy();

async function reportRoles() {
  for await (const { role } of log.leadership()) report({ type: "role", role });
}

async function runCallers() {
  const call = async () => {
    while (isCalling) await Promise.all([issue(), sleep(ORDER_INTERVAL_MS)]);
  };
  await Promise.all(Array.from({ length: settings.callers }, call));
  report({ type: "calls-ended" });
}

async function issue() {
  const order = randomUUID();
  try {
    const number = Number(await app.machines.ledger.issue(order, LIMITS));
    report({ type: "answer", order, number });
  } catch (error) {
    report({ type: "failure", order, error: String(error) });
  }
}

function report(event) {
  process.stdout.write(`${JSON.stringify(event)}\n`);
}

async function openBackend(place) {
  const entry = locate(`/logs/${place.type}`);
  if (place.type === "postgres") {
    const { createPostgresLog } = await import(entry);
    return createPostgresLog({ connection: place.url, deletesEntries: true });
  }
  if (place.type === "jetstream") {
    const { createJetStreamLog } = await import(entry);
    const { servers, monitoring, stream } = place;
    return createJetStreamLog({
      connection: { servers },
      monitoring,
      stream,
      deletesEntries: true,
    });
  }
  const { createKafkaLog } = await import(entry);
  const { brokers, topic, snapshots } = place;
  const client = { clientId: topic, bootstrapBrokers: brokers };
  return createKafkaLog({ client, topic, snapshots, deletesEntries: true });
}

/** Returns the specifier of an entry point, such as `/app`, in the build that this process runs. */
function locate(entry) {
  if (settings.release === undefined) return `tsoracle${entry}`;
  // Releases differ in where they keep an entry point.
  const manifest = new URL(`${settings.release}/../package.json`);
  const { exports } = JSON.parse(readFileSync(manifest, "utf8"));
  return new URL(exports[`.${entry}`].default.default, manifest).href;
}
