/** How a server identifies its callers on real connections. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type ClientHttp2Session, connect, type OutgoingHttpHeaders } from "node:http2";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { expect, onTestFinished, test } from "vitest";
import { startNode } from "../../../../src/app/node/node.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";
import { type ListenOptions, OracleServer } from "../../../../src/server/server.ts";
import type { OracleServerOptions } from "../../../../src/server/shared/options.ts";
import { ACCESS, bearer } from "../../../support/access.ts";
import { readPem } from "../../../support/tls-fixtures.ts";
import { encodeRequest, pathOf } from "../../../support/wire/raw-client.ts";
import { exchange, grpcFrame, openSession } from "../../../support/wire/raw-http2.ts";

const pair = (name: string) => ({
  cert: readPem(`nodes/${name}.pem`),
  key: readPem(`nodes/${name}.key`),
});
const ca = readPem("nodes/authority.pem");
const TLS = { ...pair("node"), clientCa: ca };
/** The certificate `elsewhere` has this DNS name. `node` and `renewed` have `localhost`. */
const CERTIFIED = { ...ACCESS, till: { certificates: ["Elsewhere.Example"], take: ["shop/"] } };

async function start(options: Partial<OracleServerOptions> & ListenOptions): Promise<OracleServer> {
  const server = await OracleServer.start({
    driver: memoryDriver(),
    listen: "127.0.0.1:0",
    ...options,
  });
  onTestFinished(() => server.close({ graceMs: 0 }));
  await expect.poll(() => server.state.type).toBe("serving");
  return server;
}

async function open(address = "", certificate?: string): Promise<ClientHttp2Session> {
  const session =
    certificate === undefined
      ? await openSession(address)
      : connect(`https://${address}`, { ca, ...pair(certificate) });
  onTestFinished(() => session.destroy());
  if (certificate !== undefined) {
    await once(
      session.on("error", () => undefined),
      "connect",
    );
  }
  return session;
}

async function take(session: ClientHttp2Session, headers: OutgoingHttpHeaders = {}) {
  const body = [grpcFrame(encodeRequest("GetSeq", { key: "shop/invoices", count: 1 }))];
  return (await exchange(session, { path: pathOf("GetSeq"), body, headers })).grpcStatus;
}

test("a certificate identifies its user, but a token takes precedence, even a bad one", async () => {
  const { address } = await start({ tls: TLS, access: CERTIFIED });
  const session = await open(address, "elsewhere");
  expect(await take(session)).toBe(Status.OK);
  expect(await take(session, { authorization: "Bearer wrong" })).toBe(Status.UNAUTHENTICATED);
  expect(await take(session, { authorization: bearer("blog") })).toBe(Status.PERMISSION_DENIED);
  expect(await take(session)).toBe(Status.OK);
  expect(await take(await open(address, "renewed"))).toBe(Status.UNAUTHENTICATED);
});

test("an attached server reads the certificate from grpc-js", async () => {
  const server = await start({ listen: undefined, access: CERTIFIED });
  const host = new Server();
  onTestFinished(() => host.forceShutdown());
  server.attach(host);
  const credentials = ServerCredentials.createSsl(
    ca,
    [{ cert_chain: TLS.cert, private_key: TLS.key }],
    true,
  );
  const port = await new Promise((resolve, reject) =>
    host.bindAsync("127.0.0.1:0", credentials, (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    ),
  );
  expect(await take(await open(`127.0.0.1:${port}`, "elsewhere"))).toBe(Status.OK);
  expect(await take(await open(`127.0.0.1:${port}`, "renewed"))).toBe(Status.UNAUTHENTICATED);
});

/** Attaches `server` to a grpc-js server whose connections appear to come from `remoteAddress`. */
async function attach(
  server: OracleServer,
  remoteAddress: string | undefined,
  credentials = ServerCredentials.createInsecure(),
): Promise<string> {
  const host = new Server();
  onTestFinished(() => host.forceShutdown());
  server.attach(host);
  const injector = host.createConnectionInjector(credentials);
  const port = createServer((socket) => {
    injector.injectConnection(
      Object.defineProperty(socket, "remoteAddress", { value: remoteAddress }),
    );
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void port.close());
  await once(port, "listening");
  return `127.0.0.1:${(port.address() as AddressInfo).port}`;
}

test.each(["192.0.2.7", "::ffff:192.0.2.7", "2001:db8::7"])(
  "an attached server gives no number to an unknown caller from %s",
  async (from) => {
    const server = await start({ listen: undefined });
    const session = await open(await attach(server, from));
    expect(await take(session)).toBe(Status.UNAUTHENTICATED);
    expect(server.readings().sequences).toBe(0);
  },
);

test.each([
  ["127.0.0.1", {}],
  ["::1", {}],
  ["::ffff:127.0.0.1", {}],
  [undefined, {}],
  ["192.0.2.7", { allowUnauthenticatedCalls: true }],
  ["192.0.2.7", { access: ACCESS, allowTokensWithoutTls: true }],
])("an attached server serves a caller from %s, given %j", async (from, options) => {
  const session = await open(await attach(await start({ listen: undefined, ...options }), from));
  expect(await take(session, { authorization: bearer("shop") })).toBe(Status.OK);
});

test("only the server's own certificate, or one with `forward`, may name another user", async () => {
  const server = await start({ tls: TLS, access: CERTIFIED });
  const own = await open(server.address, "node");
  const renewed = await open(server.address, "renewed");
  const till = await open(server.address, "elsewhere");
  const asShop = { "tsoracle-user": "shop" };
  expect(await take(own, asShop)).toBe(Status.OK);
  expect(await take(own, { "tsoracle-user": "blog" })).toBe(Status.PERMISSION_DENIED);
  expect(await take(own, { "tsoracle-user": "(unrestricted)" })).toBe(Status.UNAUTHENTICATED);
  expect(await take(own, { ...asShop, authorization: bearer("blog") })).toBe(
    Status.PERMISSION_DENIED,
  );
  expect(await take(own)).toBe(Status.UNAUTHENTICATED);
  expect(await take(renewed, asShop)).toBe(Status.UNAUTHENTICATED);
  expect(await take(till, asShop)).toBe(Status.PERMISSION_DENIED);

  server.renewTls({ ...pair("renewed"), clientCa: ca });
  expect([await take(renewed, asShop), await take(own, asShop)]).toEqual([Status.OK, Status.OK]);
  server.setAccess({ ...ACCESS, nodes: { certificates: ["elsewhere.example"], forward: true } });
  expect(await take(till, asShop)).toBe(Status.OK);
});

test("new rules apply to an open connection, and invalid ones change nothing", async () => {
  const server = await start({});
  const session = await open(server.address);
  const shop = { authorization: bearer("shop") };
  expect(await take(session)).toBe(Status.OK);
  server.setAccess(ACCESS);
  expect([await take(session), await take(session, shop)]).toEqual([
    Status.UNAUTHENTICATED,
    Status.OK,
  ]);
  for (const rules of [undefined, null, "access.json", { shop: { take: true } }]) {
    expect(() => server.setAccess(rules as never)).toThrow(
      expect.objectContaining({ code: "TSO_INVALID_OPTION" }),
    );
  }
  expect([await take(session), await take(session, shop)]).toEqual([
    Status.UNAUTHENTICATED,
    Status.OK,
  ]);
  server.setAccess({ shop: { ...ACCESS["shop"], take: ["other/"] } });
  expect(await take(session, shop)).toBe(Status.PERMISSION_DENIED);
  server.setAccess({});
  expect(await take(session, shop)).toBe(Status.UNAUTHENTICATED);
});

test("an application's port is restricted, and its own client is not", async () => {
  const directory = mkdtempSync(join(tmpdir(), "access-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const options = { directory, machines: {}, init: true, logger: silentLogger };
  await expect(
    startNode({ ...options, oracle: { access: ACCESS } as never }),
  ).rejects.toMatchObject({ code: "TSO_INVALID_OPTION" });
  await using node = await startNode({
    ...options,
    access: ACCESS,
    oracle: { listen: "127.0.0.1:0" },
  });
  await node.oracle.getSeq("any key", 1, { deadlineMs: 60_000 });
  const session = await open(node.server.address);
  expect(await take(session)).toBe(Status.UNAUTHENTICATED);
  expect(await take(session, { authorization: bearer("shop") })).toBe(Status.OK);
  session.destroy();
});
