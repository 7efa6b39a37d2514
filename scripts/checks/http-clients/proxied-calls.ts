/** Calls an application through a gRPC proxy, while its nodes are killed or frozen. */
import { deepStrictEqual, ok, strictEqual } from "node:assert";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import {
  checkEffects,
  createExposingCluster,
  type LedgerClient,
  listRefused,
  type Results,
  startCalls,
} from "../../../test/support/processes/exposing-cluster.ts";
import { reservePort } from "../../../test/support/processes/ports.ts";
import type { Processes } from "../../../test/support/processes/server-process.ts";
import { until } from "../../../test/support/until.ts";
import { FaultProxy } from "../../../test/support/wire/fault-proxy.ts";
import { PlainCalls } from "./plain-calls.ts";
import { type ProxyName, readConfiguration, startProxy } from "./proxies.ts";

const TIMED_CALLS = 20;
/** One call finds the frozen node. The rest is a margin for a busy machine. */
const SLOW_CALLS_MAX = 3;

/** The manual's configuration, one that balances requests, or one that also retries them. */
type Variant = "manual" | "requests" | "retries";

/** The network between the proxy and one node. While it is muted, it drops the node's responses. */
interface Link {
  readonly proxy: FaultProxy;
  isMuted: boolean;
}

interface Setup {
  readonly cluster: Awaited<ReturnType<typeof createExposingCluster>>;
  readonly links: readonly Link[];
  readonly callers: {
    /** Its deadline outlasts every outage. */
    readonly patient: LedgerClient;
    readonly hasty: LedgerClient;
    /** It bypasses the proxy. */
    readonly direct: LedgerClient;
    readonly plain: PlainCalls;
  };
}

/**
 * Kills the leader, a follower and then a majority. A victim's responses are dropped before it is
 * killed, so the proxy loses requests that have taken effect. Returns a summary.
 */
export async function checkProxiedCalls(
  processes: Processes,
  name: ProxyName,
  variant: Variant,
): Promise<string> {
  const cluster = await createExposingCluster(processes, 3);
  const links = await Promise.all(cluster.endpoints.map(startLink));
  const port = await reservePort();
  const plain = new PlainCalls(`127.0.0.1:${port}`);
  // The proxy, and not the client's timeout, must end the requests to a muted node.
  const options = { endpoints: `127.0.0.1:${port}`, attemptTimeoutMs: 20_000 };
  const callers = {
    patient: cluster.open(options),
    hasty: cluster.open({ ...options, deadlineMs: 4_000 }),
    direct: cluster.open(),
    plain,
  };
  try {
    await Promise.all([0, 1, 2].map((index) => cluster.start(index)));
    const countResent = await startGrpcProxy(processes, name, { port, links, variant });
    await checkBurst(callers.patient);
    const results: Results[] = [];
    for (const offsets of [[0], [1], [0, 1]]) {
      results.push(...(await killDuringCalls({ cluster, links, callers }, offsets)));
    }
    await checkEffects(callers.patient, results);
    const resolved = results.reduce((sum, calls) => sum + calls.resolved.size, 0);
    const refused = results.flatMap(listRefused).length;
    const resent = countResent();
    const summary = `${resolved} calls applied once, ${refused} refused and not applied, ${resent} requests resent by the proxy, ${plain.doubled} of Call run twice`;
    const hasRetries = variant === "retries";
    deepStrictEqual([resent > 0, plain.doubled > 0], [hasRetries, hasRetries], summary);
    return summary;
  } finally {
    plain.close();
    await cluster.close();
    for (const { proxy } of links) proxy.close();
  }
}

/** Freezes each node in turn, so that the client's node is among them. Returns a summary. */
export async function checkFrozenNodes(processes: Processes, name: ProxyName): Promise<string> {
  const cluster = await createExposingCluster(processes, 3);
  const port = await reservePort();
  const attemptTimeoutMs = 2_000;
  const proxied = cluster.open({ endpoints: `127.0.0.1:${port}`, attemptTimeoutMs });
  const direct = cluster.open();
  const counts: number[] = [];
  try {
    await Promise.all([0, 1, 2].map((index) => cluster.start(index)));
    await startProxy(processes, name, fillConfiguration(name, port, cluster.endpoints), port);
    await proxied.machines.ledger.identify();
    for (const node of cluster.nodes) {
      node.signal("SIGSTOP");
      // This call waits for the election, if the node was the leader.
      await direct.machines.ledger.identify();
      counts.push(await countSlowCalls(proxied, attemptTimeoutMs / 2));
      node.signal("SIGCONT");
    }
  } finally {
    await cluster.close();
  }
  const summary = `${counts.join(", ")} of ${TIMED_CALLS} calls waited for a timeout`;
  ok(Math.max(...counts) <= SLOW_CALLS_MAX, summary);
  return summary;
}

async function countSlowCalls({ machines }: LedgerClient, slowMs: number): Promise<number> {
  let slow = 0;
  for (let call = 0; call < TIMED_CALLS; call++) {
    const started = performance.now();
    await machines.ledger.identify();
    if (performance.now() - started >= slowMs) slow += 1;
  }
  return slow;
}

/** @param offsets the positions of the victims after the leader */
async function killDuringCalls(
  { cluster, links, callers }: Setup,
  offsets: readonly number[],
): Promise<readonly Results[]> {
  const leader = await cluster.findLeader();
  const victims = offsets.map((offset) => (leader + offset) % 3);
  const lost = links.filter((_, index) => victims.includes(index));
  const patient = startCalls(callers.patient, `patient${offsets.join("")}`);
  const hasty = startCalls(callers.hasty, `hasty${offsets.join("")}`);
  const all = [patient, hasty, callers.plain.start()];
  await Promise.all(all.map((calls) => calls.progress()));

  for (const link of lost) link.isMuted = true;
  // During these rounds, the other callers reach a muted node, which applies their calls.
  for (let round = 0; round < 10; round++) await callers.direct.machines.ledger.identify();
  const refused = listRefused(hasty).length;
  for (const { proxy } of lost) proxy.refuse();
  await Promise.all(victims.map((index) => cluster.nodes[index]?.kill()));
  if (victims.length === 1) await patient.progress();
  else await until("a call is refused", () => listRefused(hasty)[refused]);

  const stopped = Promise.all(all.map((calls) => calls.stop()));
  await Promise.all(victims.map((index) => cluster.start(index)));
  for (const link of lost) {
    link.isMuted = false;
    link.proxy.open();
  }
  await stopped;
  const failed = [...patient.failed];
  deepStrictEqual(failed, [], `calls failed despite a long deadline: ${failed.join("; ")}`);
  return [patient, hasty];
}

async function startLink(endpoint: string): Promise<Link> {
  const proxy = await FaultProxy.start(endpoint, () => ({
    responses: { chunk: (bytes) => (link.isMuted ? undefined : bytes) },
  }));
  const link: Link = { proxy, isMuted: false };
  return link;
}

/** Sends the largest batches, and more queries than a proxy allows streams. */
async function checkBurst({ machines, queries }: LedgerClient): Promise<void> {
  const keys = Array.from({ length: 8 }, (_, index) => `${index}`.repeat(250_000));
  await Promise.all(keys.map((key) => machines.ledger.identify(key)));
  const pages = await Promise.all(Array.from({ length: 300 }, () => queries.ledger.list(1)));
  strictEqual(pages.flat().length, 0);
}

/** Returns a function that counts the requests of `connect` that the proxy has sent twice. */
async function startGrpcProxy(
  processes: Processes,
  name: ProxyName,
  { port, links, variant }: { port: number; links: readonly Link[]; variant: Variant },
): Promise<() => number> {
  const endpoints = links.map(({ proxy }) => proxy.address);
  const shown = fillConfiguration(name, port, endpoints);
  const base = variant === "manual" ? shown : balanceRequests(name, shown);
  const hasRetries = variant === "retries";
  if (name === "nginx") {
    const log = join(processes.directory(), "requests.log");
    const logging = `log_format sent '$uri $upstream_bytes_sent'; access_log ${log} sent;`;
    await startProxy(processes, name, (hasRetries ? addNginxRetries(base) : base) + logging, port);
    // The log has the bytes that each attempt has sent, which are 0 if it could not connect.
    const resent = /CallInSession .*\b[1-9]\d*, .*[1-9]/g;
    return () => readFileSync(log, "utf8").match(resent)?.length ?? 0;
  }
  // HAProxy's count of retries would include failures to connect, so those are not retried here.
  const retries = `retry-on empty-response junk-response response-timeout 500 502 503 504
    log stdout format raw local0
    log-format "%HP %rc"\n`;
  const proxy = await startProxy(processes, name, hasRetries ? base + retries : base, port);
  return () => proxy.stdout.match(/CallInSession \+?[1-9]/g)?.length ?? 0;
}

function fillConfiguration(name: ProxyName, port: number, endpoints: readonly string[]): string {
  return readConfiguration("docs/reference/grpc.md", name)
    .replace(":50550", `:${port}`)
    .replace(/app-(\d):50551/g, (_, id) => endpoints[id - 1] ?? "");
}

/** Makes every client reach every node, so that each loses requests when a node is killed. */
function balanceRequests(name: ProxyName, shown: string): string {
  if (name === "nginx") return shown.replace("hash $connection;", "");
  return shown.replace("mode tcp", "mode http").replace(/bind \S+|default-server/g, "$& proto h2");
}

/**
 * nginx repeats a request only if it has buffered the body, as it does for `mirror`. After a failure
 * of a connection that it has kept alive, version 1.22 repeats only the headers.
 */
function addNginxRetries(shown: string): string {
  const retries = "grpc_next_upstream error timeout non_idempotent; mirror /ignored;";
  return shown
    .replace(/keepalive \d+;/, "")
    .replace("location", `${retries} location = /ignored { return 204; } location`);
}
