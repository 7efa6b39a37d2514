/** A client with a token, against a real server that has access rules. */
import { once } from "node:events";
import { inspect } from "node:util";
import { afterEach, beforeEach, expect, test } from "vitest";
import { GrpcTransport } from "../../../src/client/connection/grpc-transport.ts";
import { type ClientOptions, OracleClient } from "../../../src/client/index.ts";
import type { LogFields } from "../../../src/lib/base/logger.ts";
import { createToken } from "../../../src/server/access/rules.ts";
import { InvoiceTable } from "../../support/client/invoice-table.ts";
import { addressOf, type Served, serve } from "../../support/oracle/served.ts";

const shop = createToken();
const rotated = createToken();
const guest = createToken();
const stranger = createToken();
const RIGHTS = { timestamps: true, take: ["shop/"], leases: ["shop-"] };

let served: Served;
const clients: OracleClient[] = [];
const logged: unknown[] = [];

beforeEach(async () => {
  logged.length = 0;
  served = await serve({
    access: { shop: { tokens: [shop.hash], ...RIGHTS }, guest: { tokens: [guest.hash] } },
  });
});
afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close()));
  await served.close();
});

function connect(token: ClientOptions["token"]): OracleClient {
  const log = (fields: LogFields, message: string) => void logged.push({ ...fields, message });
  const logger = { debug: log, info: log, warn: log, error: log };
  const client = OracleClient.connect(addressOf(served.server), {
    token,
    logger,
    deadlineMs: 60_000,
  });
  clients.push(client);
  return client;
}

const inspectAll = (value: unknown): string => inspect(value, { depth: null, showHidden: true });

const CALLS: Readonly<Record<string, (client: OracleClient) => Promise<unknown>>> = {
  getTs: (client) => client.getTs(),
  session: (client) => client.getSeq("shop/a"),
  claim: (client) => client.getSeq("shop/a", 1, { claim: "c" }),
  first: (client) => client.getSeq("shop/b", 1, { first: 1n }),
  batch: (client) => client.getSeqBatch([{ key: "shop/a", count: 1 }]),
  peek: (client) => client.peekSeq("shop/a"),
  listSeqs: (client) => client.listSeqs()[Symbol.asyncIterator]().next(),
  listClaims: (client) => client.listClaims("shop/a")[Symbol.asyncIterator]().next(),
  listLeases: (client) => client.listLeases()[Symbol.asyncIterator]().next(),
  acquire: (client) => client.acquireLease("shop-a"),
  takeOver: (client) => client.withLease("shop-b", { ifHeld: "take-over" }, () => undefined),
  wait: (client) => client.withLease("shop-c", { ifHeld: "wait" }, () => undefined),
};

test.each([
  ["a user with the rights", shop.token, "ok"],
  ["a user without rights", guest.token, "TSO_DENIED"],
  ["an unknown token", stranger.token, "TSO_UNAUTHENTICATED"],
  ["no token", undefined, "TSO_UNAUTHENTICATED"],
])("every call of %s has the same result, which shows no token", async (_, token, expected) => {
  const client = connect(token);
  for (const [name, call] of Object.entries(CALLS)) {
    const result = await call(client).then(
      () => ({ code: "ok" }),
      (error) => error,
    );
    expect(result.code, name).toBe(expected);
    expect(inspectAll([result, client, logged])).not.toContain("tso_");
  }
  expect(logged).not.toContainEqual(expect.objectContaining({ event: "session-unavailable" }));
});

test("a denied key fails alone among the calls of one request, and takes nothing", async () => {
  const client = connect(shop.token);
  await client.getSeq("shop/a");
  const results = await Promise.allSettled([
    client.getSeq("blog/a"),
    client.getSeq("shop/a"),
    client.getSeq("blog/a", 1, { claim: "c" }),
  ]);
  const denied = { reason: { code: "TSO_DENIED" } };
  expect(results).toMatchObject([denied, { value: { start: 1n } }, denied]);
  served.server.setAccess({ shop: { tokens: [shop.hash], read: [""] } });
  expect(await client.peekSeq("blog/a")).toBeUndefined();
});

test("a token function rotates the token on an open connection", async () => {
  let token = shop.token;
  const client = connect(() => token);
  expect((await client.getSeq("shop/a")).start).toBe(0n);
  served.server.setAccess({ shop: { tokens: [rotated.hash], ...RIGHTS } });
  await expect(client.getSeq("shop/a")).rejects.toMatchObject({ code: "TSO_UNAUTHENTICATED" });
  token = `${rotated.token}\n`;
  expect((await client.getSeq("shop/a")).start).toBe(1n);
});

test.each([
  ["throws", () => JSON.parse(shop.token), "threw SyntaxError"],
  ["is async", () => Promise.reject(new Error(shop.token)), "not a promise"],
  ["returns nothing", () => undefined, "not undefined"],
  ["returns a header", () => `Bearer ${shop.token}`, "only the token"],
])("a token function that %s fails the call", async (_, token, reason) => {
  const error = await connect(token as () => string)
    .getSeq("shop/a")
    .catch((thrown) => thrown);
  expect([error.code, error.detail]).toEqual([
    "TSO_UNAUTHENTICATED",
    expect.stringContaining(reason),
  ]);
  expect(inspectAll(error)).not.toContain("tso_");
});

test("a refused renewal ends the lease, with the refusal as the cause", async () => {
  const holding = connect(shop.token).withLease(
    "shop-a",
    { ttlMs: 9_000, safetyMarginMs: 1 },
    async ({ signal }) => {
      served.server.setAccess({});
      await once(signal, "abort");
      throw signal.reason;
    },
  );
  await expect(holding).rejects.toMatchObject({
    code: "TSO_LEASE_LOST",
    cause: { code: "TSO_UNAUTHENTICATED" },
  });
});

test("a sweep reports denied rows and numbers the others, but stops if unauthenticated", async () => {
  const table = new InvoiceTable();
  table.insert("1", { key: "blog/a" });
  table.insert("2", { key: "shop/a" });
  const sweep = (token: string) =>
    connect(token)
      .numbering({ table: table.operations, onError: () => undefined })
      .sweep();
  await expect(sweep(stranger.token)).rejects.toMatchObject({ code: "TSO_UNAUTHENTICATED" });
  expect(await sweep(shop.token)).toMatchObject({
    numbered: 1,
    failed: [{ row: { id: "1" }, error: { code: "TSO_DENIED" } }],
  });
});

test.each([
  ["is not configured gets no token without TLS", "127.1", false, { type: "lost", sent: false }],
  ["is configured gets the token", "127.1", true, { type: "answer" }],
  ["is loopback gets the token", "127.0.0.1", false, { type: "answer" }],
])("an endpoint that %s", async (_, host, isConfigured, expected) => {
  // 127.1 reaches the test's server, but the client takes it for a host name.
  const endpoint = addressOf(served.server).replace("127.0.0.1", host);
  const transport = new GrpcTransport({
    tls: undefined,
    token: shop.token,
    configured: isConfigured ? [endpoint] : [],
    connectTimeoutMs: 60_000,
    keepaliveMs: 60_000,
  });
  const reply = await new Promise((done) => transport.send(endpoint, "getTs", { count: 1 }, done));
  transport.close();
  expect(reply).toMatchObject(expected);
});
