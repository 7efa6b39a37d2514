/** `serveMonitoring` as an embedder uses it. */
import { afterEach, expect, test } from "vitest";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../../src/server/index.ts";
import {
  type MonitoringOptions,
  registerMetrics,
  serveMonitoring,
} from "../../../../src/server/monitoring/index.ts";
import { waitUntilServing } from "../../../support/oracle/served.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const clean of cleanups.splice(0).reverse()) await clean();
});

async function start(
  options: Partial<MonitoringOptions> = {},
): Promise<{ readonly server: OracleServer; ask(path: string): Promise<string>; close(): void }> {
  const server = await OracleServer.start({ driver: memoryDriver() });
  cleanups.push(() => server.close({ graceMs: 0 }));
  const port = await serveMonitoring({ server, listen: "127.0.0.1:0", ...options });
  cleanups.push(() => port.close());
  await waitUntilServing(server);
  const ask = async (path: string): Promise<string> => {
    const answer = await fetch(`http://${port.address}${path}`);
    return `${answer.status} ${await answer.text()}`;
  };
  return { server, ask, close: () => port.close() };
}

test("answers for the server until it is closed, and closing it twice does no harm", async () => {
  const { server, ask, close } = await start();
  expect(await ask("/readyz")).toMatch(/^200 /);
  expect(await ask("/metrics")).toMatch(/^tsoracle_serving 1$/m);
  await server.close();
  expect(await ask("/readyz")).toBe("503 this node is shutting down\n");
  expect(await ask("/livez")).toMatch(/^200 /);
  close();
  close();
  await expect(ask("/livez")).rejects.toThrow();
});

test("a server that has stopped by itself is not alive, and does not quote the exception", async () => {
  let isBroken = false;
  const clock = (): number => {
    if (isBroken) throw new Error("the clock is gone");
    return Date.now();
  };
  const server = await OracleServer.start({ driver: memoryDriver(), clock });
  const { ask } = await start({ server });
  await waitUntilServing(server);
  isBroken = true;
  await expect(server.done).rejects.toThrow("the clock is gone");
  expect(await ask("/livez")).toBe("503 this node has stopped: see its log for the cause\n");
  expect(await ask("/readyz")).toBe(await ask("/livez"));
  expect(await ask("/status.json")).toContain("last fault: (the reason is in the log");
  expect(await ask("/status.json")).not.toContain("the clock is gone");
});

test("serves an embedder's own registry as it is, with what was registered in it", async () => {
  const { Registry, Counter } = await import("prom-client");
  const registry = new Registry();
  new Counter({ name: "invoices_total", help: "Invoices.", registers: [registry] }).inc(3);
  const { server, ask } = await start({ registry });
  expect(await ask("/metrics")).toMatch(/^invoices_total 3$/m);
  expect(await ask("/metrics")).not.toContain("tsoracle_serving");
  cleanups.push(registerMetrics({ server, registry }));
  expect(await ask("/metrics")).toMatch(/^invoices_total 3$.*^tsoracle_serving 1$/ms);
});

test("a flood of scrapes reads the metrics ten times a second at most", async () => {
  let read = 0;
  const registry = {
    contentType: "text/plain",
    metrics: async () => `read ${++read}\n`,
  };
  const { ask } = await start({ registry });
  const begin = performance.now();
  for (let i = 0; i < 100; i++) await Promise.all([ask("/metrics"), ask("/metrics")]);
  const seconds = Math.ceil((performance.now() - begin) / 1_000) + 1;
  expect(read).toBeLessThanOrEqual(10 * seconds);
});

test("a failure to read the metrics fails only that request", async () => {
  let isBroken = true;
  const registry = {
    contentType: "text/plain",
    metrics: async () => {
      if (isBroken) throw new Error("a gauge has failed");
      return "fine 1\n";
    },
  };
  const { ask } = await start({ registry });
  expect(await ask("/metrics")).toMatch(/^500 a metric or logStatus has thrown: [^:]+$/);
  isBroken = false;
  expect(await ask("/metrics")).toBe("200 fine 1\n");
});

test("an address that cannot be used is refused, by name", async () => {
  await expect(start({ listen: "9551" })).rejects.toThrow('listen "9551" is not HOST:PORT');
  await expect(start({ listen: "127.0.0.1:99999" })).rejects.toMatchObject({
    code: "TSO_INVALID_OPTION",
  });
});
