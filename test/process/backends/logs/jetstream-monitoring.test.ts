/** Requests to a monitoring port, whose server is a stand-in that can misbehave. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { askPort } from "../../../../src/backends/logs/jetstream/monitoring.ts";

const VARZ = {
  server_id: "A",
  server_name: "a",
  version: "2.11.0",
  jetstream: { config: { sync_always: true } },
};

/** Returns a URL with a login and a path. */
async function listen(listener: RequestListener): Promise<URL> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  return new URL(`http://root:SECRET%2F@127.0.0.1:${Object(server.address()).port}/nats/`);
}

test("a port behind a proxy is asked with the URL's path and login", async () => {
  const pages = new Map<unknown, object>([
    ["/nats/varz", VARZ],
    ["/nats/routez", { routes: [{ remote_id: "B" }] }],
  ]);
  const url = await listen(({ url, headers }, response) => {
    const isAdmitted = headers.authorization === `Basic ${btoa("root:SECRET/")}`;
    response.writeHead(isAdmitted ? 200 : 401).end(JSON.stringify(pages.get(url)));
  });
  expect(await askPort(url, 60_000)).toMatchObject({
    server: { id: "A", name: "a", version: "2.11.0", flushesEveryWrite: true, peers: ["B"] },
  });
});

test.for<[reason: string, listener: RequestListener, timeoutMs?: number]>([
  ["no reply within 100 ms", () => undefined, 100],
  ["no reply within 300 ms", (_, response) => response.write("{"), 300],
  ["a reply of over 1048576 bytes", (_, response) => response.write(" ".repeat(2 ** 21))],
  ["status 302 for /varz", (_, response) => response.writeHead(302, { location: "/" }).end()],
  ["a reply that is not JSON", (_, response) => response.end("SECRET")],
  ["not a server with JetStream", (_, response) => response.end("null")],
  ["a reply that is not HTTP, as from a port for clients", ({ socket }) => socket.end("INFO {}")],
  ["ECONNRESET", (request) => request.socket.destroy()],
])("a port fails with %s, and is named without its login", async ([reason, listener, ms]) => {
  const url = await listen(listener);
  const origin = `http://${url.host}`;
  expect(await askPort(url, ms ?? 60_000)).toEqual({ status: "failed", origin, reason });
});
