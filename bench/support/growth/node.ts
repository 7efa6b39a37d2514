/**
 * A filled node and its callers, in one process, whose CPU time and writes are counted. Runs as a
 * child process of the benchmark, and replies to each load with its figures.
 *
 *     node --import tsx bench/support/growth/node.ts SIZE DIRECTORY CHECKOUT
 */
import { readFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { text } from "node:stream/consumers";
import type * as Client from "../../../src/client/index.ts";
import { type Load, type RunFigures, runCalls } from "../sides.ts";
import { CALLS, type Callers, type GrowthCall } from "./calls.ts";
import { queueWaiters, SIZES, startFilled } from "./state.ts";

export type Size = keyof typeof SIZES;

export interface GrowthFigures extends RunFigures {
  /** Written to files and sockets. */
  readonly bytes: number;
}

const [size = "", directory = "", checkout = ""] = process.argv.slice(2);
const filled = await startFilled(SIZES[size as Size], directory, checkout);
const { node, token } = filled;
const { OracleClient, connect }: typeof Client = await filled.load("client");
const endpoints = node.server.address ?? "";
const agent = new Agent({ keepAlive: true });
const client = OracleClient.connect(endpoints, { token });
const callers: Callers = {
  node,
  client,
  app: connect({ endpoints, token }),
  http: (method, path, body, claim) => send(node.server.httpAddress, method, path, body, claim),
  monitor: (path) => send(node.monitoringAddress, "GET", path),
  leaseId: (await client.acquireLease("kept", { ttlMs: 3_600_000 })).id,
};
let made = 0;
let lastCall: GrowthCall | undefined;

process.on("disconnect", () => process.exit());
process.on("message", async ({ call, ...load }: Load & { readonly call: GrowthCall }) => {
  if (call !== lastCall && call.includes("lease-")) await queueWaiters(filled);
  lastCall = call;
  const before = countWritten();
  const figures = await runCalls(() => CALLS[call](callers, made++), load);
  process.send?.({ ...figures, bytes: countWritten() - before });
});
process.send?.({});

function countWritten(): number {
  return Number(/wchar: (\d+)/.exec(readFileSync("/proc/self/io", "utf8"))?.[1]);
}

function send(address = "", method: string, path: string, body?: object, claim?: string) {
  const headers = {
    authorization: `Bearer ${token}`,
    ...(body && { "content-type": "application/json" }),
    ...(claim && { "idempotency-key": claim }),
  };
  return new Promise<string>((resolve, reject) => {
    const sent = request(`http://${address}${path}`, { agent, method, headers }, (response) => {
      const isOk = (response.statusCode ?? 500) < 300;
      text(response).then((answer) => (isOk ? resolve(answer) : reject(new Error(answer))), reject);
    });
    sent.on("error", reject).end(body && JSON.stringify(body));
  });
}
