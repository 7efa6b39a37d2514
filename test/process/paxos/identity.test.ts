/** A process that only asks which node listens at an address. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { afterEach, expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { type GrpcPeerOptions, grpcTransport } from "../../../src/paxos/transport/grpc.ts";
import { whoListens } from "../../../src/paxos/transport/outside.ts";
import type { PeerTls } from "../../../src/paxos/transport/peer-certificate.ts";
import type { PeerTransport } from "../../../src/paxos/transport/transport.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { readPem } from "../../support/tls-fixtures.ts";
import { until } from "../../support/until.ts";
import { identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

const tls: PeerTls = {
  cert: readPem("nodes/node.pem"),
  key: readPem("nodes/node.key"),
  ca: readPem("nodes/authority.pem"),
};

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const clean of cleanups.splice(0).reverse()) await clean();
});

interface Node {
  readonly transport: PeerTransport;
  readonly received: ReceivedLog;
}

async function opened(id: number, options: Partial<GrpcPeerOptions> = {}): Promise<Node> {
  const received = new ReceivedLog();
  const open = grpcTransport({ listen: "127.0.0.1:0", ...options });
  const transport = await open(identityOf(id), received);
  cleanups.push(() => transport.close());
  return { transport, received };
}

/** Each dials the other. */
async function connected(options?: Partial<GrpcPeerOptions>): Promise<readonly [Node, Node]> {
  const pair = [await opened(1, options), await opened(2, options)] as const;
  const peers = new Map(
    pair.map(({ transport }, index) => [(index + 1) as NodeId, transport.address]),
  );
  for (const { transport } of pair) transport.setPeers(peers);
  await until("they are connected", () => pair.every(isWhole) || undefined);
  return pair;
}

const isWhole = ({ transport }: Node): boolean => transport.links()[0]?.open.length === 3;

const otherDisk = { ...identityOf(1), storageId: "e".repeat(32) };

test.each<readonly [string, Partial<GrpcPeerOptions>]>([
  ["without TLS", {}],
  ["with TLS", { tls }],
])("%s: identifies the listener's disk without disturbing its connections", async (_, options) => {
  const [one, two] = await connected(options);
  const { address } = one.transport;
  const attempts = two.transport.links()[0]?.attempts;
  const another = { type: "another", who: expect.stringContaining("node 1") };
  for (const [asked, answer] of [
    [identityOf(1), { type: "same" }],
    [identityOf(1), { type: "same" }],
    [otherDisk, another],
    [identityOf(2), another],
  ] as const) {
    expect(await whoListens(address, asked, options.tls)).toEqual(answer);
  }
  expect([isWhole(one), isWhole(two)]).toEqual([true, true]);
  expect(two.transport.links()[0]?.attempts).toBe(attempts);
  expect([...one.received.lost, ...two.received.lost]).toEqual([]);
});

test("a node that requires a certificate reveals nothing to a caller without one", async () => {
  const { transport } = await opened(1, { tls });
  expect(await whoListens(transport.address, identityOf(1))).toEqual({
    type: "unknown",
    reason: expect.stringContaining("it does not speak TLS"),
  });
});

test("reports that nothing listens", async () => {
  const [port] = await reservePorts(1);
  expect(await whoListens(`127.0.0.1:${port}`, identityOf(1))).toEqual({ type: "nobody" });
});

test("reports that another program listens", async () => {
  const server = createServer((socket) => socket.on("error", () => undefined).end("hello"));
  cleanups.push(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  expect(await whoListens(`127.0.0.1:${port}`, identityOf(1))).toMatchObject({ type: "unknown" });
});
