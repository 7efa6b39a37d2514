/** TLS between nodes: who is refused, what both sides are told, and how certificates change. */
import { once } from "node:events";
import { connect as connectTls } from "node:tls";
import { afterEach, describe, expect, test } from "vitest";
import type { NodeId, Slot } from "../../../src/lib/base/ids.ts";
import {
  type GrpcPeerOptions,
  type GrpcTransport,
  grpcTransport,
} from "../../../src/paxos/transport/grpc.ts";
import type { PeerTls } from "../../../src/paxos/transport/peer-certificate.ts";
import type { PeerIdentity, PeerTransport } from "../../../src/paxos/transport/transport.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { readPem } from "../../support/tls-fixtures.ts";
import { until } from "../../support/until.ts";
import { identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

const tlsOf = (name: string): PeerTls => ({
  cert: readPem(`nodes/${name}.pem`),
  key: readPem(`nodes/${name}.key`),
  ca: readPem("nodes/authority.pem"),
});

interface Node {
  readonly id: NodeId;
  readonly transport: PeerTransport;
  readonly received: ReceivedLog;
  readonly options: GrpcTransport;
}

const nodes: Node[] = [];
afterEach(async () => {
  await Promise.all(nodes.splice(0).map(({ transport }) => transport.close()));
});

async function opened(
  id: number,
  options: Partial<GrpcPeerOptions>,
  identity: Partial<PeerIdentity> = {},
): Promise<Node> {
  const open = grpcTransport({ listen: "127.0.0.1:0", reconnectMaxMs: 50, ...options });
  const received = new ReceivedLog();
  const transport = await open({ ...identityOf(id), ...identity }, received);
  const node = { id: id as NodeId, transport, received, options: open };
  nodes.push(node);
  return node;
}

/** Each dials all others. */
function connect(...all: readonly Node[]): void {
  const peers = new Map(all.map(({ id, transport }) => [id, transport.address]));
  for (const { transport } of all) transport.setPeers(peers);
}

const lanesOf = ({ transport }: Node, to: Node): number =>
  transport.links().find(({ node }) => node === to.id)?.open.length ?? 0;
const whole = (a: Node, b: Node): Promise<true> =>
  until("both are connected", () => (lanesOf(a, b) === 3 && lanesOf(b, a) === 3) || undefined);
const said = ({ received }: Node): string =>
  [...received.problems.map(({ detail }) => detail), ...received.notices].join("\n");

const heartbeat = { type: "heartbeat", decidedThrough: 0 as Slot, readSeq: 0, configVersion: 1 };

describe("a node that is not admitted, with the reason on both sides, while the others continue", () => {
  test.each<[string, Partial<GrpcPeerOptions>, RegExp, RegExp]>([
    [
      "its certificate is from another authority",
      { tls: tlsOf("foreign") },
      /its certificate is not signed by a trusted CA/,
      /127\.0\.0\.1(:\d+)? is refused: its certificate is not signed by a trusted CA/,
    ],
    [
      "its certificate has expired",
      { tls: tlsOf("expired") },
      /its certificate has expired/,
      /is refused: its certificate has expired/,
    ],
    [
      "its certificate is that of another node",
      { tls: tlsOf("elsewhere") },
      /its certificate is for another name/,
      /its certificate is for another name/,
    ],
    ["it does not use TLS", {}, /it does not speak TLS/, /it does not speak TLS/],
  ])("%s", async (_, options, here, there) => {
    const one = await opened(1, { tls: tlsOf("node") });
    const two = await opened(2, { tls: tlsOf("node") });
    const bad = await opened(3, options);
    connect(one, two, bad);
    await whole(one, two);
    for (const good of [one, two]) {
      await until("the reason is told", () => here.test(said(good)) || undefined);
    }
    await until("it is told the reason", () => there.test(said(bad)) || undefined);
    const attempts = (): number => bad.transport.links()[0]?.attempts ?? 0;
    const before = attempts();
    await until("it has tried again and again", () => attempts() > before + 9 || undefined);
    for (const good of [one, two]) {
      expect(lanesOf(bad, good)).toBe(0);
      expect(lanesOf(good, bad)).toBe(0);
      expect(good.received.problems.length + good.received.notices.length).toBeLessThan(5);
    }
    one.transport.send(two.id, { ...heartbeat, round: 7 } as never);
    await until("a message arrives", () => two.received.messages.length > 0 || undefined);
    expect([one.received.lost, two.received.lost]).toEqual([[], []]);
  });
});

describe("a node on grpc-js", () => {
  const onGrpcJs = (name: string) => ({ implementation: "grpc-js", tls: tlsOf(name) }) as const;

  test.each<[string, Partial<GrpcPeerOptions>, RegExp]>([
    ["a certificate of another CA", onGrpcJs("foreign"), /is not signed by a trusted CA/],
    ["an expired certificate", onGrpcJs("expired"), /its certificate has expired/],
    ["a certificate for another host", onGrpcJs("elsewhere"), /is for another name/],
    ["no TLS", { implementation: "grpc-js" }, /it does not speak TLS/],
  ])("refuses a peer with %s, in both directions", async (_, options, reason) => {
    for (const isDialling of [true, false]) {
      const good = await opened(1, onGrpcJs("node"));
      const bad = await opened(2, options);
      const [from, to] = isDialling ? [good, bad] : [bad, good];
      from.transport.setPeers(new Map([[to.id, to.transport.address]]));
      to.transport.setPeers(new Map([[from.id, `127.0.0.1:${await reservePort()}`]]));
      await expect.poll(() => said(good)).toMatch(reason);
      await expect.poll(() => from.transport.links()[0]?.attempts).toBeGreaterThan(9);
      expect(lanesOf(from, to)).toBe(0);
    }
  });

  test("uses a renewed certificate for new connections, also to a built-in peer", async () => {
    const one = await opened(1, onGrpcJs("elsewhere"));
    const two = await opened(2, { tls: tlsOf("node") });
    connect(one, two);
    await expect.poll(() => said(two)).toMatch(/is for another name/);
    one.options.renewTls(tlsOf("renewed"));
    await whole(one, two);
  });

  test("cannot make TLS optional", () => {
    const options = { listen: "127.0.0.1:0", ...onGrpcJs("node"), tlsOptional: true };
    expect(() => grpcTransport(options)).toThrow(/^TSO_INVALID_OPTION: tlsOptional .*"builtin"/);
  });
});

test("a refused certificate is reported although the peer was unreachable at first", async () => {
  const listen = `127.0.0.1:${await reservePort()}`;
  const bad = await opened(3, { tls: tlsOf("foreign") });
  bad.transport.setPeers(new Map([[1 as NodeId, listen]]));
  await expect.poll(() => said(bad)).toContain("ECONNREFUSED");
  await opened(1, { tls: tlsOf("node"), listen });
  await expect.poll(() => said(bad)).toContain("its certificate is not signed by a trusted CA");
});

test("a node that is not in the list of peers is refused, whatever its certificate", async () => {
  const one = await opened(1, { tls: tlsOf("node") });
  const nine = await opened(9, { tls: tlsOf("node") });
  one.transport.setPeers(new Map([[2 as NodeId, "127.0.0.1:1"]]));
  nine.transport.setPeers(new Map([[one.id, one.transport.address]]));
  await until(
    "both are told",
    () =>
      [one, nine].every((node) => /it is not in the list of peers/.test(said(node))) || undefined,
  );
  expect(lanesOf(nine, one)).toBe(0);
});

test("a process without a certificate is refused, also when it resumes its session", async () => {
  const one = await opened(1, { tls: tlsOf("node") });
  const port = Number(one.transport.address.split(":")[1]);
  let session: Buffer | undefined;
  /** Returns the last that the node says. */
  const dial = async (): Promise<string> => {
    const isResumed = session !== undefined;
    const socket = connectTls({
      port,
      host: "127.0.0.1",
      ALPNProtocols: ["h2"],
      rejectUnauthorized: false,
      session,
    });
    socket.on("session", (ticket: Buffer) => {
      session = ticket;
    });
    await once(socket, "secureConnect");
    expect(socket.isSessionReused()).toBe(isResumed);
    const said: Buffer[] = [];
    socket.on("data", (bytes: Buffer) => said.push(bytes));
    await once(socket, "close");
    return Buffer.concat(said).toString("latin1");
  };
  expect(await dial()).toContain("127.0.0.1 is refused: it showed no certificate");
  expect(await dial()).toContain("127.0.0.1 is refused: it showed no certificate");
});

describe("where TLS is optional", () => {
  test("nodes with and without TLS connect, and plaintext connections are reported", async () => {
    const one = await opened(1, { tls: tlsOf("node"), tlsOptional: true });
    const two = await opened(2, { tls: tlsOf("node"), tlsOptional: true });
    const plain = await opened(3, {});
    connect(one, two, plain);
    await whole(one, two);
    await whole(one, plain);
    await whole(two, plain);
    expect(one.received.notices).toEqual([
      expect.stringMatching(
        `^connected to ${plain.transport.address} without TLS: it does not speak TLS`,
      ),
    ]);
    expect(one.received.problems).toEqual([]);
  });

  test("a node that requires TLS is reached over TLS", async () => {
    const one = await opened(1, { tls: tlsOf("node"), tlsOptional: true });
    const strict = await opened(2, { tls: tlsOf("node") });
    connect(one, strict);
    await whole(one, strict);
    expect([...one.received.notices, ...strict.received.notices]).toEqual([]);
  });
});

describe("M10: a node believes that its cluster was recovered", () => {
  const OLD = "01d0".repeat(8);
  const strict = { tls: tlsOf("node") };
  const optional = { tls: tlsOf("node"), tlsOptional: true };

  test.each<[string, boolean, Partial<GrpcPeerOptions>, Partial<GrpcPeerOptions>]>([
    ["without TLS", true, {}, {}],
    ["with a certificate of the cluster", true, strict, strict],
    ["with a certificate where that is optional", true, optional, optional],
    ["not without a certificate, even where that is optional", false, optional, {}],
    ["not with a certificate of another CA", false, strict, { tls: tlsOf("foreign") }],
    ["not with a certificate for another host", false, strict, { tls: tlsOf("elsewhere") }],
  ])("%s", async (_, isBelieved, oldOptions, newOptions) => {
    for (const isOldDialling of [true, false]) {
      let isSuperseded = false;
      const old = await opened(1, oldOptions, { clusterId: OLD });
      Object.assign(old.received, { onSuperseded: () => (isSuperseded = true) });
      const fresh = await opened(2, newOptions, { predecessors: [OLD], address: "127.0.0.1:1" });
      const [from, to] = isOldDialling ? [old, fresh] : [fresh, old];
      from.transport.setPeers(new Map([[to.id, to.transport.address]]));
      await until(
        "it was refused several times",
        () => (from.transport.links()[0]?.attempts ?? 0) > 9 || undefined,
      );
      expect(isSuperseded, isOldDialling ? "dialling" : "dialled").toBe(isBelieved);
    }
  });
});

describe("another certificate", () => {
  test("is used for new connections, and the open ones stay", async () => {
    const one = await opened(1, { tls: tlsOf("node") });
    const two = await opened(2, { tls: tlsOf("node") });
    connect(one, two);
    await whole(one, two);
    const attempts = one.transport.links()[0]?.attempts;
    one.options.renewTls(tlsOf("elsewhere"));
    expect(one.transport.links()[0]?.attempts).toBe(attempts);
    expect(lanesOf(one, two)).toBe(3);
    const three = await opened(3, { tls: tlsOf("node") });
    connect(one, two, three);
    await until("it is refused", () => /is for another name/.test(said(three)) || undefined);
    one.options.renewTls(tlsOf("renewed"));
    await whole(one, three);
    expect(one.received.lost).toEqual([]);
  });

  test("that cannot be used is refused, and the earlier one stays", async () => {
    const one = await opened(1, { tls: tlsOf("node") });
    const pair = { ...tlsOf("node"), key: readPem("nodes/renewed.key") };
    for (const tls of [pair, { ...tlsOf("node"), cert: "no PEM" }, { ...tlsOf("node"), ca: "" }]) {
      expect(() => one.options.renewTls(tls)).toThrow(/^TSO_INVALID_OPTION: tls\.(key|cert|ca) /);
    }
    const two = await opened(2, { tls: tlsOf("node") });
    connect(one, two);
    await whole(one, two);
  });

  test.each<[string, Partial<GrpcPeerOptions>]>([
    ["tlsOptional needs tls", { tlsOptional: true }],
    ["tls.key ", { tls: { ...tlsOf("node"), key: readPem("nodes/renewed.key") } }],
  ])("%s", (message, options) => {
    expect(() => grpcTransport({ listen: "127.0.0.1:0", ...options })).toThrow(
      `TSO_INVALID_OPTION: ${message}`,
    );
  });
});
