/** The peer transport on links that are slow, but work (F8). */
import { afterEach, expect, test } from "vitest";
import { joined } from "../../../src/lib/base/encoding/pieces.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { resolvePeerTransportOptions } from "../../../src/paxos/transport/options.ts";
import { StreamTransport } from "../../../src/paxos/transport/stream-transport.ts";
import type { Lane } from "../../../src/paxos/transport/transport.ts";
import type { PeerStream, StreamHandler } from "../../../src/paxos/transport/wire.ts";
import { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import { bulk, heartbeat, identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

type Node = 1 | 2;
const PACKET_BYTES = 4_096;

/** Two transports. All connections share one unbounded queue in each direction. */
class Link {
  readonly timers = new IdleTimers();
  readonly received = { 1: new ReceivedLog(), 2: new ReceivedLog() };
  readonly transports = { 1: this.#open(1, 2), 2: this.#open(2, 1) };
  roundTripMs = 2;
  bytesPerMs = 100_000;
  /** Whether the link drops everything. A connection that has lost a packet stays silent. */
  isCut = false;
  /** A lane whose connections are cut in the same way. */
  cutLane: Lane | undefined;
  dials = 0;
  /** The dialling side of every connection so far. */
  readonly dialled: {
    readonly node: Node;
    readonly lane: Lane;
    readonly handler: StreamHandler;
  }[] = [];
  readonly #freeAt = { 1: 0, 2: 0 };

  get openLanes(): number {
    const links = Object.values(this.transports).flatMap((transport) => transport.links());
    return links.flatMap(({ open }) => open).length;
  }

  /** Exchanges heartbeats for `ms`. */
  async run(ms: number): Promise<void> {
    for (let round = 0; round < ms / 100; round++) {
      this.transports[1].send(2 as NodeId, heartbeat(round));
      this.transports[2].send(1 as NodeId, heartbeat(round));
      await new Promise<void>((resolve) => void this.timers.after(100, resolve));
    }
  }

  async connect(withinMs: number): Promise<void> {
    this.transports[1].setPeers(new Map([[2 as NodeId, "2"]]));
    this.transports[2].setPeers(new Map([[1 as NodeId, "1"]]));
    await this.run(withinMs);
    expect(this.openLanes).toBe(6);
    this.dials = 0;
  }

  #open(node: Node, peer: Node): StreamTransport {
    return new StreamTransport({
      claim: identityOf(node),
      receiver: this.received[node],
      settings: resolvePeerTransportOptions(),
      timers: this.timers,
      random: () => 0.5,
      wire: {
        address: `${node}`,
        dial: (_address, lane, handler) => this.#dial(node, peer, lane, handler),
        isOpen: async () => true,
        close: () => undefined,
      },
    });
  }

  #dial(dialler: Node, listener: Node, lane: Lane, handler: StreamHandler): PeerStream {
    const { timers } = this;
    this.dials += 1;
    this.dialled.push({ node: dialler, lane, handler });
    const handlers = new Map([[dialler, handler]]);
    const bytesRead = { 1: 0, 2: 0 };
    let isSilent = false;
    const carry = (from: Node, bytes: number, arrive: () => void): void => {
      isSilent ||= this.isCut || lane === this.cutLane;
      if (isSilent) return;
      this.#freeAt[from] = Math.max(this.#freeAt[from], timers.now()) + bytes / this.bytesPerMs;
      timers.after(this.#freeAt[from] - timers.now() + this.roundTripMs / 2, arrive);
    };
    const end = (node: Node): void => {
      const ended = handlers.get(node);
      handlers.delete(node);
      ended?.onEnd({ detail: "the connection ended", refused: false, malformed: false });
    };
    const streamOf = (from: Node, to: Node): PeerStream => ({
      bytesRead: () => bytesRead[from],
      write: (frame, done) => {
        const bytes = new Uint8Array(joined(frame));
        for (let left = bytes.length; left > 0; left -= PACKET_BYTES) {
          const size = Math.min(left, PACKET_BYTES);
          carry(from, size, () => {
            bytesRead[to] += size;
            if (size === left) handlers.get(to)?.onFrame(bytes);
          });
        }
        timers.soon(done);
      },
      end: () => carry(from, 1, () => end(to)),
      destroy: () => {
        timers.soon(() => end(from));
        carry(from, 1, () => end(to));
      },
    });
    carry(dialler, 1, () => {
      handlers.set(listener, this.transports[listener].accept(streamOf(listener, dialler)));
    });
    return streamOf(dialler, listener);
  }
}

let link: Link;
afterEach(() => Promise.all(Object.values(link.transports).map((each) => each.close())));

test.each([700, 1_900, 2_100, 4_000, 7_000])(
  "peers connect and stay connected with a round trip of %d ms",
  async (roundTripMs) => {
    link = new Link();
    link.roundTripMs = roundTripMs;
    await link.connect(4 * roundTripMs);
    await link.run(20_000);
    expect(link.dials).toBe(0);
    expect([...link.received[1].lost, ...link.received[2].lost]).toEqual([]);
  },
);

test.each([
  [0.3, 1],
  [1, 1],
  [1, 100],
  [10, 1],
  [10, 100],
])("no lane is redialled behind 2 MB at %d Mbit/s in %d messages", async (mbits, count) => {
  link = new Link();
  link.bytesPerMs = 125 * mbits;
  await link.connect(1_000);
  for (let base = 0; base < count; base++) {
    link.transports[1].send(2 as NodeId, bulk(base, 2_000_000 / count));
    await new Promise<void>((resolve) => link.timers.soon(resolve));
  }
  await link.run(2_000_000 / link.bytesPerMs + 5_000);
  expect(link.dials).toBe(0);
  expect(link.received[2].messages.filter(({ type }) => type === "accept")).toHaveLength(count);
});

test("a link that was slow earlier detects a partition and its end as quickly as any other", async () => {
  link = new Link();
  link.roundTripMs = 4_000;
  await link.connect(16_000);
  for (; link.roundTripMs > 50; link.roundTripMs -= 50) await link.run(100);
  link.isCut = true;
  await link.run(3_300);
  expect(link.openLanes).toBe(0);
  await link.run(20_000);
  link.isCut = false;
  await link.connect(3_200);
});

test("a lane that is delivering data is kept when the control lane falls silent", async () => {
  link = new Link();
  await link.connect(1_000);
  link.cutLane = "control";
  for (let base = 0; base < 20; base++) {
    await link.run(200);
    link.transports[1].send(2 as NodeId, bulk(base, 100));
  }
  const redialled = link.dialled.slice(6).filter(({ node }) => node === 1);
  expect(new Set(redialled.map(({ lane }) => lane))).toEqual(new Set(["control", "transfer"]));
});

test("the timeout of an attempt begins after its lookup", async () => {
  link = new Link();
  link.isCut = true;
  link.transports[1].setPeers(new Map([[2 as NodeId, "2"]]));
  await link.run(100);
  link.dials = 0;
  for (const { handler } of link.dialled) handler.onStep?.("lookup");
  await link.run(10_000);
  for (const { handler } of link.dialled) handler.onStep?.("tcp");
  await link.run(1_900);
  expect(link.dials).toBe(0);
  await link.run(1_000);
  expect(link.dials).toBeGreaterThan(0);
});

test("a listener waits for a hello as long as an overdue attempt lasts", async () => {
  link = new Link();
  let isRefused = false;
  const end = (): void =>
    link.timers.soon(() => handler.onEnd({ detail: "ended", refused: false, malformed: false }));
  const handler = link.transports[1].accept({
    write: (_refusal, done) => {
      isRefused = true;
      link.timers.soon(done);
    },
    end,
    destroy: end,
  });
  await link.run(29_000);
  expect(isRefused).toBe(false);
  await link.run(2_000);
  expect(isRefused).toBe(true);
});
