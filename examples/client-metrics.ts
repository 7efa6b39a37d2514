/**
 * Passes a client's metrics to @prometheus-io/client. The server runs in memory.
 *
 *     npx tsx examples/client-metrics.ts
 */
import { Counter, Gauge, Histogram, register } from "@prometheus-io/client";
import { memoryDriver } from "tsoracle";
import { type ClientMetrics, OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";

const metrics: ClientMetrics = {
  add(name, amount, labels) {
    const labelNames = Object.keys(labels ?? {});
    lookup(name, () => new Counter({ name, help: name, labelNames })).inc({ ...labels }, amount);
  },
  set(name, value) {
    lookup(name, () => new Gauge({ name, help: name })).set(value);
  },
  observe(name, seconds) {
    lookup(name, () => new Histogram({ name, help: name })).observe(seconds);
  },
};

const server = await OracleServer.start({ driver: memoryDriver(), listen: "127.0.0.1:0" });
const client = OracleClient.connect(`${server.address}`, { metrics });
await client.getTsBatch(5);
await client.close();
await server.close();

await new Promise((resolve) => setImmediate(resolve)); // Metrics are delivered asynchronously.
console.log(await register.getSingleMetricAsString("tsoracle_client_timestamps_total"));

function lookup<T>(name: string, create: () => T): T {
  return (register.getSingleMetric(name) as T | undefined) ?? create();
}
