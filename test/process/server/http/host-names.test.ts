/** After DNS rebinding, a browser sends a web page's requests to loopback, with the page's name. */
import { get } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../../src/server/index.ts";
import { serveMonitoring } from "../../../../src/server/monitoring/index.ts";

async function start(allowUnauthenticatedCalls: boolean): Promise<OracleServer> {
  const listen = "127.0.0.1:0";
  const options = { listen, httpListen: listen, allowUnauthenticatedCalls };
  const server = await OracleServer.start({ driver: memoryDriver(), ...options });
  onTestFinished(() => server.close({ graceMs: 0 }));
  return server;
}

function readStatus(url: string, host: string): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get(url, { headers: { host }, agent: false }, (response) => {
      resolve(response.resume().statusCode);
    }).on("error", reject);
  });
}

test("the HTTP API answers for a foreign name only once it has access rules", async () => {
  const server = await start(false);
  const url = `http://${server.httpAddress}/v1/openapi.json`;
  expect(await readStatus(url, "localhost:1234")).toBe(200);
  expect(await readStatus(url, "pages.example")).toBe(403);
  server.setAccess({ billing: { tokens: [`sha256:${"0".repeat(64)}`], take: [""] } });
  expect(await readStatus(url, "pages.example")).toBe(200);
});

test("allowUnauthenticatedCalls opens the HTTP API to a foreign name, but not the monitoring port", async () => {
  const server = await start(true);
  const port = await serveMonitoring({ server, listen: "127.0.0.1:0" });
  onTestFinished(() => port.close());
  expect(await readStatus(`http://${server.httpAddress}/v1/openapi.json`, "a.example")).toBe(200);
  for (const path of ["/", "/status.json", "/metrics", "/livez"]) {
    expect(await readStatus(`http://${port.address}${path}`, "localhost:1234")).toBe(200);
    expect(await readStatus(`http://${port.address}${path}`, "pages.example")).toBe(403);
  }
});
