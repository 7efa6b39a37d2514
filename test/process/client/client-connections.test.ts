/**
 * The client's connections, and what servers and those in between do to them: each number of a
 * sequence is asked for once, and its caller gets it.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterEach, describe, expect, test } from "vitest";
import { GrpcTransport } from "../../../src/client/connection/grpc-transport.ts";
import { OracleClient } from "../../../src/client/index.ts";
import { GetSeqResponse } from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import { resolveEndpoints } from "../../../src/lib/net/endpoint.ts";
import { realTimers } from "../../../src/lib/platform/timers.ts";
import { withoutSessions } from "../../support/client/without-sessions.ts";
import { addressOf, serve } from "../../support/oracle/served.ts";
import { until } from "../../support/until.ts";
import {
  END_HEADERS,
  END_STREAM,
  frame,
  Http2Peer,
  literal,
  settings,
  Type,
  u32,
} from "../../support/wire/http2-peer.ts";
import { grpcFrame } from "../../support/wire/raw-http2.ts";

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

/** Given for each call, so that callers do not share requests. */
const ALONE = { deadlineMs: 60_000 };

function clientOf(
  address: string,
  { idleMs, sessions = false }: { readonly idleMs?: number; readonly sessions?: boolean } = {},
): { readonly client: OracleClient; readonly transport: GrpcTransport } {
  const { endpoints } = resolveEndpoints([address], false);
  const transport = new GrpcTransport({
    tls: undefined,
    configured: endpoints,
    connectTimeoutMs: 2_000,
    keepaliveMs: 30_000,
    idleMs,
  });
  const client = OracleClient.inWorld(
    [address],
    {},
    {
      transport: sessions ? transport : withoutSessions(transport),
      timers: realTimers,
      random: Math.random,
    },
  );
  ends.push(() => client.close());
  return { client, transport };
}

/** Sockets of those who connect. */
async function listening(
  onSocket: (socket: Socket) => void,
): Promise<{ readonly address: string; readonly open: ReadonlySet<Socket> }> {
  const open = new Set<Socket>();
  const server = createServer({ noDelay: true }, (socket) => {
    open.add(socket);
    socket.on("error", () => undefined);
    socket.on("close", () => open.delete(socket));
    onSocket(socket);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  ends.push(() => {
    for (const socket of open) socket.destroy();
    server.close();
  });
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, open };
}

describe("an idle connection that the network has dropped", () => {
  /**
   * A proxy that forgets: what comes on connections that it has then is answered with a reset, or
   * with nothing.
   */
  async function forgetful(address: string, how: "resets" | "swallows") {
    let forgotten = new Set<Socket>();
    const port = Number(address.split(":")[1]);
    const proxy = await listening((socket) => {
      const server = connect({ port, host: "127.0.0.1", noDelay: true });
      ends.push(() => server.destroy());
      server.on("error", () => undefined);
      server.on("data", (bytes) => forgotten.has(socket) || socket.write(bytes));
      socket.on("data", (bytes) => {
        if (!forgotten.has(socket)) server.write(bytes);
        else if (how === "resets") socket.resetAndDestroy();
      });
    });
    return {
      address: proxy.address,
      forget: () => {
        forgotten = new Set(proxy.open);
      },
    };
  }

  test.each([
    ["resets", false],
    ["swallows", false],
    ["swallows", true],
  ] as const)("costs the next caller no number: %s, with sessions: %s", async (how, sessions) => {
    const served = await serve();
    ends.push(() => served.close());
    const proxy = await forgetful(addressOf(served.server), how);
    const { client, transport } = clientOf(proxy.address, { sessions });
    for (let next = 0n; next < 3n; next++) {
      expect(await client.getSeq("a", 1, ALONE)).toMatchObject({ start: next });
      await until(
        "it was silent for long enough to be doubted",
        () => !transport.isReady(proxy.address, { isProven: true }) || undefined,
      );
      proxy.forget();
    }
    expect(served.driver.view().sequence("a")).toMatchObject({ next: 3n });
  });

  test("is closed after a long time without calls, and made again for the next one", async () => {
    const served = await serve();
    ends.push(() => served.close());
    const { client, transport } = clientOf(addressOf(served.server), { idleMs: 1_000 });
    for (let next = 0n; next < 2n; next++) {
      expect(await client.getSeq("a", 1, ALONE)).toMatchObject({ start: next });
      await until("it is closed", () => !transport.isReady(addressOf(served.server)) || undefined);
    }
  });
});

/** A server of one sequence, made by hand. */
class Counter {
  next = 0n;
  /** Streams that wait for their answer, by connection. */
  readonly connections: { readonly peer: Http2Peer; readonly asked: number[] }[] = [];

  /**
   * `onAsked` is told of each request: by its connection, its stream, and how many the connection
   * has had.
   */
  async listen(
    own: Readonly<Record<number, number>>,
    onAsked: (peer: Http2Peer, stream: number, count: number) => void,
  ) {
    return listening((socket) => {
      const peer = new Http2Peer(socket, "server");
      const asked: number[] = [];
      this.connections.push({ peer, asked });
      peer.onFrame = ({ type, flags, stream }) => {
        if (type !== Type.DATA || (flags & END_STREAM) === 0) return;
        asked.push(stream);
        onAsked(peer, stream, asked.length);
      };
      peer.write(settings(own));
    });
  }

  answer(peer: Http2Peer, stream: number): void {
    const message = GetSeqResponse.encode({
      key: "a",
      start: this.next,
      count: 1,
      epoch: { hi: 0n, lo: 1n },
    }).finish();
    this.next += 1n;
    peer.write(
      frame(
        Type.HEADERS,
        END_HEADERS,
        stream,
        Buffer.concat([Buffer.of(0x88), literal(31, "application/grpc")]),
      ),
      frame(Type.DATA, 0, stream, grpcFrame(message)),
      frame(Type.HEADERS, END_HEADERS | END_STREAM, stream, literal("grpc-status", "0")),
    );
  }
}

const goaway = (last: number): Buffer =>
  frame(Type.GOAWAY, 0, 0, Buffer.concat([u32(last), u32(0)]));

/** Runs concurrent callers, and checks that no number is lost or repeated. */
async function callAll(
  client: OracleClient,
  counter: Counter,
  { callers, calls }: { readonly callers: number; readonly calls: number },
): Promise<void> {
  const starts: bigint[] = [];
  await Promise.all(
    Array.from({ length: callers }, async () => {
      for (let call = 0; call < calls / callers; call++) {
        starts.push((await client.getSeq("a", 1, ALONE)).start);
      }
    }),
  );
  expect(new Set(starts).size).toBe(starts.length);
  expect(counter.next).toBe(BigInt(starts.length));
}

const MAX_STREAMS = 3;

test("a server that ends connections after 1,000 calls each is not noticed: the next one is open by then", async () => {
  const counter = new Counter();
  let gaps = 0;
  const { address, open } = await counter.listen({ [MAX_STREAMS]: 128 }, (peer, stream, count) => {
    if (count <= 1_000) counter.answer(peer, stream);
    if (count !== 1_000) return;
    if (open.size === 1) gaps += 1;
    peer.write(goaway(stream));
  });
  await callAll(clientOf(address).client, counter, { callers: 64, calls: 12_800 });
  expect(counter.connections.length).toBeGreaterThan(12);
  expect(
    gaps,
    "connections that ended before there was another: until it is known that they do",
  ).toBeLessThanOrEqual(2);
});

test("only the calls that a GOAWAY reports as unprocessed are retried", async () => {
  const counter = new Counter();
  const { address } = await counter.listen({}, (peer, stream, count) => {
    if (count < 90) {
      counter.answer(peer, stream);
    } else if (count < 100) {
      // these it has, when it says that it takes no more
      setTimeout(() => counter.answer(peer, stream), 50);
    } else if (count === 100) {
      peer.write(goaway(stream - 2));
    }
  });
  await callAll(clientOf(address).client, counter, { callers: 32, calls: 1_600 });
});

test("the client respects a limit of one concurrent call, and a temporary limit of zero", async () => {
  const counter = new Counter();
  let most = 0;
  let under = 0;
  let isShut = false;
  const { address } = await counter.listen({ [MAX_STREAMS]: 1 }, (peer, stream, count) => {
    expect(isShut).toBe(false);
    under += 1;
    most = Math.max(most, under);
    setImmediate(() => {
      under -= 1;
      isShut = count % 50 === 0;
      if (isShut) peer.write(settings({ [MAX_STREAMS]: 0 }));
      counter.answer(peer, stream);
      if (!isShut) return;
      setTimeout(() => {
        isShut = false;
        peer.write(settings({ [MAX_STREAMS]: 1 }));
      }, 20);
    });
  });
  await callAll(clientOf(address).client, counter, { callers: 16, calls: 320 });
  expect(most).toBe(1);
  expect(counter.connections).toHaveLength(1);
});

test("no socket is left after close(), nor does memory grow with calls", async () => {
  const served = await serve();
  ends.push(() => served.close());
  const port = Number(addressOf(served.server).split(":")[1]);
  const proxy = await listening((socket) => {
    const server = connect({ port, host: "127.0.0.1", noDelay: true });
    server.on("error", () => undefined);
    socket.pipe(server).pipe(socket);
  });
  const { client } = clientOf(proxy.address, { sessions: true });
  const ask = async (calls: number): Promise<number> => {
    await Promise.all(
      Array.from({ length: 100 }, async () => {
        for (let call = 0; call < calls / 100; call++) await client.getSeq("a", 1, ALONE);
      }),
    );
    return usedHeap();
  };
  const before = await ask(20_000);
  expect((await ask(100_000)) - before, "bytes for 100,000 calls").toBeLessThan(2_000_000);
  expect(proxy.open.size).toBe(1);
  await client.close();
  await until("its socket is closed", () => proxy.open.size === 0 || undefined);
});

function usedHeap(): number {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  return process.memoryUsage().heapUsed;
}
