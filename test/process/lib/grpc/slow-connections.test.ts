/** Connections over real sockets, one of whose steps outlasts the timeout. */
import dns from "node:dns";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { afterEach, describe, expect, test, vi } from "vitest";
import { fetchStatus } from "../../../../src/cli/remote/leader-calls.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import type { Connected } from "../../../../src/lib/grpc/channel.ts";
import { createChannel } from "../../../../src/lib/grpc/create-channel.ts";
import { connectToAny, type TcpResult } from "../../../../src/lib/net/addresses.ts";
import { clientSecurity } from "../../../../src/lib/net/tls.ts";
import { type GrpcPeerOptions, grpcTransport } from "../../../../src/paxos/transport/grpc.ts";
import { whoListens } from "../../../../src/paxos/transport/outside.ts";
import { readPem } from "../../../support/tls-fixtures.ts";
import { until } from "../../../support/until.ts";
import { helloOf, identityOf, RawPeer, ReceivedLog } from "../../../support/wire/peer-raw.ts";

const TIMEOUT_MS = 500;
const TLS = {
  cert: readPem("server.pem"),
  key: readPem("server.key"),
  ca: readPem("authority.pem"),
};

const ends: (() => unknown)[] = [];
afterEach(async () => {
  vi.restoreAllMocks();
  for (const end of ends.splice(0).reverse()) await end();
});

async function openNode(node: number, options: Partial<GrpcPeerOptions> = {}) {
  const received = new ReceivedLog();
  const open = grpcTransport({ listen: "127.0.0.1:0", connectTimeoutMs: TIMEOUT_MS, ...options });
  const transport = await open(identityOf(node), received);
  ends.push(() => transport.close());
  return { transport, received, port: Number(transport.address.split(":")[1]) };
}

function own(socket: Socket): Socket {
  ends.push(() => socket.destroy());
  return socket.on("error", () => undefined);
}

async function listen(onSocket: (socket: Socket) => unknown): Promise<string> {
  const server = createServer((socket) => onSocket(own(socket))).listen(0, "127.0.0.1");
  await once(server, "listening");
  ends.push(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function forward(socket: Socket | undefined, port: number): void {
  socket?.pipe(own(connect(port, "127.0.0.1"))).pipe(socket);
}

/** Every name resolves to this machine once `wait` has returned. */
function slowLookups(wait: () => Promise<unknown>) {
  const lookup = (_name: string, _options: object, done: (...result: unknown[]) => void): void =>
    void wait().then(() => done(null, [{ address: "127.0.0.1", family: 4 }]));
  return vi.spyOn(dns, "lookup").mockImplementation(lookup as never);
}

describe("a client", () => {
  function open(endpoint: string, isSecure = false) {
    const limits = { connectTimeoutMs: TIMEOUT_MS, keepaliveMs: 60_000, idleMs: 60_000 };
    const tls = isSecure ? () => clientSecurity(TLS) : undefined;
    const channel = createChannel(endpoint, tls, limits);
    ends.push(() => channel.destroy());
    return {
      connect: () => new Promise<Connected>((resolve) => channel.connect(resolve)),
      ready: () => until("it is connected", () => channel.isReady() || undefined),
    };
  }
  const silent = (step: string) => ({ type: "silent", details: expect.stringContaining(step) });

  test("waits for one lookup, and names it", async () => {
    const { port } = await openNode(2);
    const answer = Promise.withResolvers<void>();
    const lookup = slowLookups(() => answer.promise);
    const client = open(`localhost:${port}`);
    expect(await client.connect()).toEqual(silent("DNS lookup"));
    expect(await client.connect()).toEqual(silent("DNS lookup"));
    expect(await fetchStatus(`localhost:${port}`, undefined, 50)).toMatchObject({
      problem: expect.stringContaining("DNS lookup"),
    });
    answer.resolve();
    await client.ready();
    expect(lookup).toHaveBeenCalledTimes(1);
  });

  test.each([
    ["greeting", false],
    ["TLS handshake", true],
  ])("keeps its place in the accept queue while it waits for the %s", async (step, isSecure) => {
    const { port } = await openNode(2, isSecure ? { tls: TLS } : {});
    const queue: Socket[] = [];
    const client = open(await listen((socket) => queue.push(socket)), isSecure);
    await client.connect();
    expect(await client.connect()).toEqual(silent(step));
    forward(queue[0], port);
    await client.ready();
  });

  test("does not wait for an overdue attempt if a new one works, and closes it", async () => {
    const { port } = await openNode(2);
    let first: Socket | undefined;
    const client = open(
      await listen((socket) => {
        if (first === undefined) first = socket.resume();
        else forward(socket, port);
      }),
    );
    await client.connect();
    await client.connect();
    await client.ready();
    await until("the overdue attempt is closed", () => first?.closed || undefined);
  });
});

describe.each(["builtin", "grpc-js"] as const)("a peer on %s (F8)", (implementation) => {
  async function dial(address: string, tls?: typeof TLS) {
    const { transport, received } = await openNode(1, { implementation, tls });
    return {
      start: () => transport.setPeers(new Map([[2 as NodeId, address]])),
      problem: () => until("it reports a problem", () => received.problems[0]?.detail),
      ready: () =>
        until("its lanes are open", () => transport.links().find(({ open }) => open.length === 3)),
    };
  }

  test("waits for one lookup, and names it", async () => {
    const peer = await dial(`localhost:${(await openNode(2)).port}`);
    const answer = Promise.withResolvers<void>();
    const lookup = slowLookups(() => answer.promise);
    peer.start();
    expect(await peer.problem()).toContain("DNS lookup");
    expect(lookup).toHaveBeenCalledTimes(1);
    answer.resolve();
    await peer.ready();
  });

  test.each([
    ["greeting", undefined],
    ["TLS handshake", TLS],
  ])("connects although every %s outlasts the timeouts of both ends", async (step, tls) => {
    const { port } = await openNode(2, { implementation, tls });
    const address = await listen(async (socket) => {
      const upstream = own(connect(port, "127.0.0.1"));
      await delay(3 * TIMEOUT_MS);
      socket.pipe(upstream).pipe(socket);
    });
    const peer = await dial(address, tls);
    peer.start();
    expect(await peer.problem()).toContain(step);
    await peer.ready();
  });

  test("reports progress while a frame arrives slowly", async () => {
    const { port } = await openNode(2, { implementation });
    const address = await listen((socket) => {
      const upstream = own(connect(port, "127.0.0.1"));
      upstream.pipe(socket);
      const timer = setInterval(
        () => upstream.write(socket.read(1_000) ?? socket.read() ?? ""),
        50,
      );
      ends.push(() => clearInterval(timer));
    });
    const peer = new RawPeer(address);
    ends.push(() => peer.close());
    peer.send(helloOf(1, 2, "bulk"));
    peer.send({
      type: "messages",
      parts: [new Uint8Array(200_000)],
      unfinished: true,
      checksums: [],
    });
    const repeat = await until("it has answered four times", () => peer.responses[3]);
    expect(repeat).toEqual({ type: "heard", frames: 0 });
  });
});

test("a slow lookup does not make a running node look absent", async () => {
  const { port } = await openNode(2);
  slowLookups(() => delay(3_100));
  expect(await whoListens(`localhost:${port}`, identityOf(2))).toEqual({ type: "same" });
});

test("a slow address is not abandoned when the next one is tried", async () => {
  const { port } = await openNode(2);
  const held: Socket[] = [];
  const spy = vi.spyOn(Socket.prototype, "connect").mockImplementation(function (this: Socket) {
    held.push(this);
    return this;
  });
  const result = Promise.withResolvers<TcpResult>();
  connectToAny(["127.0.0.1", "::1"], port, result.resolve);
  const second = await until("the next address is tried", () => held[1]);
  spy.mockRestore();
  const first = own(held[0] ?? second);
  expect(first.destroyed).toBe(false);
  first.connect(port, "127.0.0.1");
  expect((await result.promise).type).toBe("connected");
  expect(second.destroyed).toBe(true);
});
