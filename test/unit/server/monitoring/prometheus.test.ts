/** The metrics in a registry of the host, with its own metrics and other servers. */
import * as current from "@prometheus-io/client";
import { Gauge, type OpenMetricsContentType, Registry } from "@prometheus-io/client";
import * as deprecated from "prom-client";
import { afterEach, expect, test } from "vitest";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../../src/server/index.ts";
import { type MetricsOptions, registerMetrics } from "../../../../src/server/monitoring/index.ts";

const ends: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

/** A server that has no port. */
async function started(): Promise<OracleServer> {
  const server = await OracleServer.start({ driver: memoryDriver(), heartbeatMs: 0 });
  ends.push(() => server.close());
  return server;
}

function register(options: MetricsOptions): () => void {
  const remove = registerMetrics(options);
  ends.push(remove);
  return remove;
}

async function linesOf(registry: Pick<Registry, "metrics">, name: string): Promise<string[]> {
  const text = await registry.metrics();
  return text.split("\n").filter((line) => line.startsWith(name));
}

test("a histogram has cumulative buckets, a sum and a count", async () => {
  const registry = new Registry();
  const server = await started();
  register({ server, registry });
  const { commits } = server.readings();
  const before = commits.count;
  for (const seconds of [0.0001, 0.0003, 100]) commits.observe(seconds);
  const lines = await linesOf(registry, "tsoracle_commit_duration_seconds");
  expect(lines).toContain(`tsoracle_commit_duration_seconds_bucket{le="0.0004"} ${before + 2}`);
  expect(lines).toContain(`tsoracle_commit_duration_seconds_bucket{le="26.2144"} ${before + 2}`);
  expect(lines).toContain(`tsoracle_commit_duration_seconds_bucket{le="+Inf"} ${before + 3}`);
  expect(lines).toContain(`tsoracle_commit_duration_seconds_count ${before + 3}`);
});

test("two servers share a registry if their labels differ", async () => {
  const registry = new Registry();
  const orders = await started();
  const users = await started();
  register({ server: orders, registry, labels: { oracle: "orders" } });
  expect(() => register({ server: users, registry, labels: { oracle: "orders" } })).toThrow(
    /already has the metrics of another server with the labels {oracle="orders"}/,
  );
  const remove = register({ server: users, registry, labels: { oracle: "users" } });
  expect(await linesOf(registry, "tsoracle_leases")).toEqual([
    'tsoracle_leases{oracle="orders"} 0',
    'tsoracle_leases{oracle="users"} 0',
  ]);
  expect(await linesOf(registry, "process_start"), "there is one process").toHaveLength(1);
  remove();
  expect(await linesOf(registry, "tsoracle_leases")).toEqual([
    'tsoracle_leases{oracle="orders"} 0',
  ]);
});

test.each([
  ["@prometheus-io/client", current],
  ["prom-client", deprecated as unknown as typeof current],
])(
  "with %s, the host's metrics stay, and those of the process are not doubled",
  async (_, library) => {
    const { collectDefaultMetrics, Gauge, Registry } = library;
    const registry = new Registry();
    collectDefaultMetrics({ register: registry });
    new Gauge({ name: "app_orders", help: "Orders.", registers: [registry] }).set(3);
    const names = registry.getMetricsAsArray().map(({ name }) => name);
    const remove = register({ server: await started(), registry });
    expect(await linesOf(registry, "process_open_fds")).toHaveLength(1);
    expect(await linesOf(registry, "app_orders")).toEqual(["app_orders 3"]);
    expect(await linesOf(registry, "tsoracle_serving")).toHaveLength(1);
    registry.resetMetrics(); // what it cannot reset must not fail it
    remove();
    expect(registry.getMetricsAsArray().map(({ name }) => name)).toEqual(names);
  },
);

test("the registries of both packages have the same names, types and labels", async () => {
  const server = await started();
  await expect.poll(() => server.serving.state.type).toBe("serving");
  const shapes = [];
  for (const registry of [new Registry(), new deprecated.Registry()]) {
    register({ server, registry });
    // Only the values, including those of labels, can change between the two readings.
    shapes.push(
      new Set((await registry.metrics()).replace(/="[^"]*"| \S+$(?<!^#.*)/gm, "").split("\n")),
    );
  }
  expect(shapes[0]).toContain("tsoracle_serving");
  expect(shapes[1]).toEqual(shapes[0]);
});

test("a registry may write OpenMetrics", async () => {
  const registry = new Registry<OpenMetricsContentType>();
  registry.setContentType(Registry.OPENMETRICS_CONTENT_TYPE);
  register({ server: await started(), registry });
  const text = await registry.metrics();
  expect(text).toContain("# TYPE tsoracle_not_leader counter\ntsoracle_not_leader_total 0\n");
  expect(text).toContain("# TYPE tsoracle_get_ts_timestamps_issued unknown\n");
});

test("an invalid registration is refused with the reason", async () => {
  const server = await started();
  const registry = new Registry();
  expect(() => register({ server, registry, labels: { method: "a" } })).toThrow(/labels\.method/);
  expect(() => register({ server, registry, labels: { "a-b": "a" } })).toThrow(/labels\.a-b/);
  // @ts-expect-error a host without types
  expect(() => register({ server })).toThrow(/TSO_INVALID_OPTION.*\bregistry\b/);
  new Gauge({ name: "tsoracle_serving", help: "Another.", registers: [registry] });
  expect(() => register({ server, registry })).toThrow(/another metric named tsoracle_serv/);
  expect(registry.getMetricsAsArray()).toHaveLength(1);
});
