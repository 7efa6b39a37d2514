/**
 * One process of an invoicing service, which publishes each invoice as JSON.
 * README.md shows how to run three. It takes the flags of connect.ts, and these:
 *
 *     --peers A,B,C          the HTTP addresses of all processes, in the same order on each
 *     --node N               this process's place in that list, from 1
 *     --init                 allows the first start of the first process on this log
 *     --listen ADDRESS       serves the oracle over gRPC, which `tsoracle status` needs
 *     --monitoring ADDRESS   serves the status page, health checks and metrics
 *     --snapshot-entries N   the entries between snapshots, 10000 by default
 */
import { parseArgs } from "node:util";
import type { Leadership } from "tsoracle";
import { serveMonitoring } from "tsoracle/monitoring";
import { CONNECTION_FLAGS, connect } from "./connect.ts";
import { startHost } from "./host.ts";
import { createInvoiceServer } from "./http.ts";
import { publishOutbox } from "./outbox.ts";

const HAND_OVER_MS = 2_000;
const BARRIER_MS = 2_000;

const { values: flags } = parseArgs({
  options: {
    ...CONNECTION_FLAGS,
    peers: { type: "string" },
    node: { type: "string" },
    init: { type: "boolean", default: false },
    listen: { type: "string" },
    monitoring: { type: "string" },
    "snapshot-entries": { type: "string", default: "10000" },
  },
});
const node = Number(flags.node);
const peers = flags.peers?.split(",") ?? [];
const [, hostname, port] = /^(.+):(\d+)$/.exec(peers[node - 1] ?? "") ?? [];
if (port === undefined) {
  throw new Error(
    `--node is ${flags.node}, but must be the place of a HOST:PORT in --peers, from 1`,
  );
}

const { backend, publish } = await connect(flags);
const host = await startHost({
  backend,
  node,
  init: flags.init,
  listen: flags.listen,
  snapshotEntries: Number(flags["snapshot-entries"]),
  logger: console,
});
if (flags.listen !== undefined) console.log(`gRPC on ${host.server.address}`);
if (flags.monitoring !== undefined) {
  await serveMonitoring({ server: host.server, listen: flags.monitoring });
}

let leadership: Leadership = { role: "unknown" };
process.on("SIGINT", stop);
process.on("SIGTERM", stop);
const http = createInvoiceServer(host, publish, findLeader).listen(Number(port), hostname, () =>
  console.log(`listening on ${hostname}:${port}`),
);
void publishOutbox(host, publish, () => leadership.role === "leader");
for await (const next of host.log.leadership()) {
  leadership = next;
  console.log(`role: ${next.role}`);
}
await host.log.done; // The log has failed, and this rejection ends the process.

function findLeader(): string | undefined {
  const leader = leadership.role === "follower" ? leadership.leader?.node : undefined;
  return leader === undefined ? undefined : peers[leader - 1];
}

/** A leader first asks another process to take over, which saves callers an election timeout. */
async function stop(): Promise<never> {
  const successors = leadership.role === "leader" ? peers.toSpliced(node - 1, 1) : [];
  for (const peer of successors) {
    const request = { method: "POST", signal: AbortSignal.timeout(HAND_OVER_MS) };
    const reply = await fetch(`http://${peer}/lead`, request).catch(() => undefined);
    if (reply?.ok) break;
  }
  http.close();
  http.closeAllConnections();
  // A start can verify how a command was decided only if a later record follows it.
  await host.log
    .barrier({ signal: AbortSignal.timeout(BARRIER_MS) })
    .catch((error) => console.error(`stopping without a final barrier: ${error.message}`));
  process.exit();
}
