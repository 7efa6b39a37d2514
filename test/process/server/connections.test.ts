/**
 * What a server makes of its connections: silent ones, too many, refused ones, and thousands of
 * calls on one.
 */
import { readdirSync } from "node:fs";
import { connect as connectTls } from "node:tls";
import { Client, credentials, Metadata, type ServiceError, status } from "@grpc/grpc-js";
import { afterAll, describe, expect, test } from "vitest";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { Listener, type ListenerOptions } from "../../../src/lib/grpc/listener.ts";
import { memoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { OracleServer } from "../../../src/server/index.ts";
import {
  addressOf,
  asUint64,
  granted,
  nextTimestamp,
  serve,
  waitUntilServing,
} from "../../support/oracle/served.ts";
import { logLines, Processes } from "../../support/processes/server-process.ts";
import { readPem } from "../../support/tls-fixtures.ts";
import { until } from "../../support/until.ts";
import {
  callFrames,
  connected,
  END_STREAM,
  frame,
  Http2Peer,
  literal,
  PREFACE,
  settings,
  Type,
  u32,
} from "../../support/wire/http2-peer.ts";
import { encodeRequest, pathOf, RawClient } from "../../support/wire/raw-client.ts";

const processes = new Processes();
const ends: (() => unknown)[] = [];
afterAll(async () => {
  for (const end of ends.splice(0).reverse()) await end();
  await processes.end();
});

const TLS = { cert: readPem("server.pem"), key: readPem("server.key") };

function clientOf(
  address: string,
  ...rest: readonly [] | readonly [ReturnType<typeof credentials.createSsl>]
): RawClient {
  const client = new RawClient(address, ...rest);
  ends.push(() => client.close());
  return client;
}

describe("a silent connection", () => {
  /** A second is 10 ms here. */
  async function listening(options: Partial<ListenerOptions> = {}): Promise<string> {
    const listener = await Listener.listen({
      host: "127.0.0.1",
      port: 0,
      tls: undefined,
      methods: [
        { path: pathOf("GetTs"), handle: (_, call) => call.fail(Status.UNAVAILABLE, "it is here") },
      ],
      messageMax: 1_000,
      connectionsMax: 100,
      onRefused: () => undefined,
      tickMs: 10,
      ...options,
    });
    ends.push(() => listener.close(0));
    return `127.0.0.1:${listener.port}`;
  }

  test("is pinged, and stays open while it responds", async () => {
    const peer = await Http2Peer.open(await listening());
    ends.push(() => peer.destroy());
    let pings = 0;
    peer.onFrame = ({ type, flags }) => {
      if (type === Type.PING && flags === 0) pings += 1;
    };
    await until("it was asked three times", () => (pings >= 3 ? true : undefined));
    expect(peer.isOver).toBe(false);
  });

  test("is closed if it does not respond to a ping", async () => {
    const peer = await Http2Peer.open(await listening());
    let pings = 0;
    peer.onFrame = ({ type, flags }) => {
      peer.isPolite = false;
      if (type === Type.PING && flags === 0) pings += 1;
    };
    await peer.ended;
    expect(pings).toBe(1);
  });

  test.each([
    ["nothing at all", []],
    ["half of a preface", [PREFACE.subarray(0, 10)]],
    ["a preface and no settings", [PREFACE]],
  ])("receives an error and is closed if it begins with %s", async (_, parts) => {
    const peer = new Http2Peer(await connected(await listening()));
    peer.isPolite = false;
    for (const part of parts) peer.write(part);
    await peer.ended;
    expect(peer.goaway?.reason).toBe("no SETTINGS within 10 s");
  });

  test("is closed during a TLS handshake", async () => {
    const peer = new Http2Peer(await connected(await listening({ tls: TLS })));
    peer.write(Buffer.of(22, 3, 1));
    await peer.ended;
  });

  test("is closed if it never completes its headers", async () => {
    const peer = await Http2Peer.open(await listening());
    peer.write(callFrames(1, "GetTs", { count: 1 }).subarray(0, 20));
    await peer.ended;
  });
});

test("with few file descriptors, excess connections are refused, and some are reserved for the disk", async () => {
  const wrapper = ["bash", "-c", 'ulimit -n 200; exec "$@"', "bash"];
  const server = await processes.serve(processes.directory(), [], { wrapper });
  const early = clientOf(server.address);
  const ask = async (): Promise<bigint> =>
    asUint64(granted(await early.call("GetSeq", { key: "a", count: 1 }))["start"]);
  expect(await ask()).toBe(0n);
  const crowd = await Promise.all(
    Array.from({ length: 500 }, () => Http2Peer.open(server.address)),
  );
  await until("surplus connections are refused", () =>
    crowd.filter(({ isOver }) => isOver).length > 300 ? true : undefined,
  );
  for (let next = 1n; next <= 100n; next++) expect(await ask()).toBe(next);
  expect(readdirSync(`/proc/${server.pid}/fd`).length).toBeLessThan(200 - 50);
  const refusals = logLines(server.stderr).filter(({ event }) => event === "connection-refused");
  expect(refusals).toHaveLength(1);
  for (const peer of crowd) peer.destroy();
  await until("new ones are taken again", async () =>
    (await clientOf(server.address).call("GetTs", { count: 1 })).code === status.OK
      ? true
      : undefined,
  );
  expect(await server.stop()).toMatchObject({ code: 0 });
});

test("thousands of cancelled calls do not affect the others on their connection", async () => {
  const { server } = await serving();
  const client = new Client(addressOf(server), credentials.createInsecure());
  ends.push(() => client.close());
  const ask = (method: string, key: string, deadline: number): Promise<ServiceError | null> =>
    new Promise((resolve) => {
      const request = Buffer.from(encodeRequest(method, { key, count: 1 }));
      client.makeUnaryRequest(
        pathOf(method),
        (bytes: Buffer) => bytes,
        (bytes: Buffer) => bytes,
        request,
        new Metadata(),
        { deadline },
        resolve,
      );
    });
  const CALLS = 100;
  let late = 0;
  const honest = Array.from({ length: 64 }, async () => {
    for (let call = 0; call < CALLS; call++) {
      expect(await ask("GetSeq", "honest", Date.now() + 60_000)).toBeNull();
    }
  });
  for (let round = 0; round < 30; round++) {
    const given = await Promise.all(
      Array.from({ length: 100 }, () => ask("GetSeq", "late", Date.now() + 0.9)),
    );
    late += given.filter((error) => error?.code === status.DEADLINE_EXCEEDED).length;
  }
  await Promise.all(honest);
  expect(late).toBeGreaterThan(0);
  const { sequence } = granted(
    await clientOf(addressOf(server)).call("PeekSeq", { key: "honest" }),
  );
  expect(sequence).toMatchObject({ next: BigInt(64 * CALLS) });
});

async function serving() {
  const served = await serve();
  ends.push(() => served.close());
  return served;
}

describe("a client that ends its connection when its callers have too many short replies to read", () => {
  // As the Rust crate h2 counts, 0.4.16 to 0.4.18.
  const BUDGET = 25_600;
  const SHORT = 256;
  const CALLS = 1_000;

  /**
   * Makes 1,000 concurrent calls, whose callers read their replies before a PING is answered, or
   * never. Returns the least that was left of the budget.
   */
  async function least(
    userAgent: string,
    { areRead }: { readonly areRead: boolean },
  ): Promise<number> {
    const { server } = await serving();
    const peer = await Http2Peer.open(addressOf(server));
    ends.push(() => peer.destroy());
    let budget = BUDGET;
    let lowest = BUDGET;
    let answered = 0;
    peer.onFrame = ({ type, flags, payload }) => {
      if (type === Type.HEADERS && (flags & END_STREAM) !== 0) answered += 1;
      if (type === Type.PING && areRead) budget = BUDGET;
      if (type === Type.DATA && payload.length < SHORT) budget -= SHORT - payload.length;
      lowest = Math.min(lowest, budget);
    };
    peer.write(frame(Type.WINDOW_UPDATE, 0, 0, u32(2 ** 30)));
    const agent = literal("user-agent", userAgent);
    peer.write(
      ...Array.from({ length: CALLS }, (_, index) =>
        callFrames(1 + 2 * index, "GetSeq", { key: "a", count: 1 }, agent),
      ),
    );
    await until("all calls are answered", () => (answered === CALLS ? true : undefined));
    return lowest;
  }

  test("can make 1,000 concurrent calls if it reads the replies before it answers PINGs", async () => {
    const lowest = await least("any", { areRead: true });
    expect(lowest).toBeGreaterThanOrEqual(0);
    expect(lowest, "short replies were counted").toBeLessThan(BUDGET);
  });

  test("can make them without reading any reply if it identifies itself as tonic", async () => {
    expect(await least("tonic/0.14.2", { areRead: false })).toBe(BUDGET);
  });
});

describe.each(["127.0.0.1", "[::1]"])("TLS on %s", (host) => {
  async function secured(): Promise<string> {
    const driver = memoryDriver();
    const server = await OracleServer.start({
      driver,
      listen: `${host}:0`,
      heartbeatMs: 0,
      tls: TLS,
    });
    ends.push(() => server.close({ graceMs: 0 }));
    await waitUntilServing(server);
    return addressOf(server);
  }

  test("a client that asks for HTTP/2 is served", async () => {
    const client = new RawClient(await secured(), credentials.createSsl(readPem("authority.pem")), {
      "grpc.ssl_target_name_override": "localhost",
    });
    ends.push(() => client.close());
    await nextTimestamp(client);
  });

  test("a client that negotiates no protocol is refused with the reason", async () => {
    const address = await secured();
    const port = Number(address.slice(address.lastIndexOf(":") + 1));
    const socket = connectTls({
      host: host.replaceAll(/[[\]]/g, ""),
      port,
      ca: readPem("authority.pem"),
      servername: "localhost",
    });
    const peer = new Http2Peer(socket);
    peer.write(PREFACE, settings());
    await peer.ended;
    expect(peer.goaway?.reason).toBe("over TLS, a client must ask for HTTP/2 by ALPN: h2");
  });
});
