/** Asks for the release of an etcd member as etcd answers it, with and without TLS. */
import { readFileSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, createServer as createTcpServer, type Server } from "node:net";
import { createSecureContext } from "node:tls";
import { afterEach, expect, test } from "vitest";
import { fetchVersion } from "../../../src/stores/etcd/versions.ts";

const pem = (name: string): Buffer =>
  readFileSync(new URL(`../../fixtures/tls/${name}`, import.meta.url));
const trusting = createSecureContext({ ca: pem("authority.pem") });
const answer: RequestListener = (request, response) =>
  response.end(request.url === "/version" ? '{"etcdserver":"3.6.9","etcdcluster":"3.6.0"}' : "");

let server: Server;
afterEach(() => server.close());

async function listen(started: Server): Promise<string> {
  server = started;
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("without TLS", async () => {
  const endpoint = await listen(createServer(answer));
  expect(await fetchVersion(endpoint, { tls: undefined, timeoutMs: 5_000 })).toEqual([3, 6, 9]);
});

test("with TLS, and not from a member that cannot be trusted", async () => {
  const key = { key: pem("server.key"), cert: pem("server.pem") };
  const endpoint = await listen(createTlsServer(key, answer));
  expect(await fetchVersion(endpoint, { tls: trusting, timeoutMs: 5_000 })).toEqual([3, 6, 9]);
  const stranger = createSecureContext({ ca: pem("stranger.pem") });
  expect(await fetchVersion(endpoint, { tls: stranger, timeoutMs: 5_000 })).toBeUndefined();
});

test("a member that is paused tells none, and holds nobody up", async () => {
  // it takes connections, and reads nothing
  const endpoint = await listen(createTcpServer({ pauseOnConnect: true }));
  expect(await fetchVersion(endpoint, { tls: undefined, timeoutMs: 50 })).toBeUndefined();
});
