/**
 * A node of a ledger whose log is a PostgreSQL table, with callers in its process. Runs as a child
 * process of the benchmark, and replies to each load with its results.
 *
 *     node --import tsx bench/support/database/log-node.ts TASK
 */
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Core from "tsoracle";
import type * as App from "tsoracle/app";
import type * as Postgres from "tsoracle/logs/postgres";
import type { OracleServer } from "tsoracle/server";
import { startHost } from "../../../examples/bring-your-own-log/host.ts";
import type { Order } from "../../../examples/bring-your-own-log/ledger.ts";
import { processCpuUs } from "../figures.ts";
import { runCalls } from "../sides.ts";
import { ELECTION_TIMEOUT_MS, type LogNodeRequest, type LogNodeTask } from "./log-sides.ts";

interface LedgerNode {
  readonly log: Core.HostLog;
  readonly server: OracleServer;
  readonly issue: (order: string) => Promise<number | undefined>;
  readonly close: () => Promise<void>;
}

const { kind, url, schema, node, leads, checkout }: LogNodeTask = JSON.parse(process.argv[2] ?? "");
const { openHostLog }: typeof Core = await import(locate(""));
const { defineMachine, embedMachines, table }: typeof App = await import(locate("/app"));
const { createPostgresLog }: typeof Postgres = await import(locate("/logs/postgres"));
const backend = await createPostgresLog({
  connection: url,
  table: `${schema}.events`,
  snapshots: `${schema}.snapshots`,
});
const options = { backend, node, init: leads, electionTimeoutMs: ELECTION_TIMEOUT_MS };
const { log, server, issue, close }: LedgerNode =
  kind === "embedded" ? await startEmbedded() : await startHost(options);
if (leads) {
  await log.lead();
  for await (const { type } of server.states()) if (type === "serving") break;
}

process.on("message", async ({ load, closes }: LogNodeRequest) => {
  if (leads && log.status().role !== "leader") throw new Error("the leader has changed");
  if (closes) await close();
  process.send?.(load === undefined ? processCpuUs() : await runCalls(issueNewOrder, load));
});
process.on("disconnect", () => process.exit());
process.send?.("ready");

/** Returns the module of an entry point, such as "/app", in the build that the node uses. */
function locate(entry: string): string {
  if (checkout === undefined) return `tsoracle${entry}`;
  const { exports } = JSON.parse(readFileSync(join(checkout, "package.json"), "utf8"));
  return pathToFileURL(join(checkout, exports[`.${entry}`].default.default)).href;
}

async function issueNewOrder(): Promise<void> {
  if ((await issue(randomUUID())) === undefined) throw new Error("an order received no number");
}

/** The machine stores the same rows as the hand-written ledger. */
async function startEmbedded(): Promise<LedgerNode> {
  const ledger = defineMachine({
    state: { orders: table<string, Order>() },
    feed: { retentionBytes: 64_000_000 },
    commands: {
      issue({ orders }, id: string, tx) {
        const known = orders.get(id)?.invoice;
        if (known !== undefined) return known;
        const invoice = Number(tx.nextNumber("invoices", { first: 0n }));
        orders.set(id, { cents: 0, invoice });
        return invoice;
      },
    },
  });
  const { machine, start } = embedMachines({ ledger });
  const opened = await openHostLog({ ...options, machine });
  const app = await start(opened);
  return {
    log: opened,
    server: app.server,
    issue: app.machines.ledger.issue,
    close: () => app.close(),
  };
}
