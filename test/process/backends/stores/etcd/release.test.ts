/** Asks for the release of an etcd member as etcd answers it, with and without TLS. */
import { createServer, type RequestListener } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, createServer as createTcpServer, type Server } from "node:net";
import { afterEach, expect, test } from "vitest";
import { GrpcMember } from "../../../../../src/backends/stores/etcd/wire.ts";
import { clientSecurity } from "../../../../../src/lib/net/tls.ts";
import { readPem } from "../../../../support/tls-fixtures.ts";

const trusting = (name: string) => () => clientSecurity({ ca: readPem(name) });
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
  expect(await new GrpcMember(endpoint, undefined).version(30_000)).toEqual([3, 6, 9]);
});

test("with TLS, and not from a member that cannot be trusted", async () => {
  const key = { key: readPem("server.key"), cert: readPem("server.pem") };
  const endpoint = await listen(createTlsServer(key, answer));
  expect(await new GrpcMember(endpoint, trusting("authority.pem")).version(30_000)).toEqual([
    3, 6, 9,
  ]);
  expect(await new GrpcMember(endpoint, trusting("stranger.pem")).version(30_000)).toBeUndefined();
});

test("a paused member reports no version, and does not block the caller", async () => {
  // it takes connections, and reads nothing
  const endpoint = await listen(createTcpServer({ pauseOnConnect: true }));
  expect(await new GrpcMember(endpoint, undefined).version(50)).toBeUndefined();
});
