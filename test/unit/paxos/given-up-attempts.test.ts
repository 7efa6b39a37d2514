import { expect, onTestFinished, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { encodeRequest, type RequestFrame } from "../../../src/paxos/transport/frames.ts";
import { resolvePeerTransportOptions } from "../../../src/paxos/transport/options.ts";
import { StreamTransport } from "../../../src/paxos/transport/stream-transport.ts";
import type { PeerStream } from "../../../src/paxos/transport/wire.ts";
import { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import { helloOf, identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

/** Peers can connect to this node, but it cannot connect to them. */
class Listener {
  readonly timers = new IdleTimers();
  readonly received = new ReceivedLog();
  readonly #transport: StreamTransport;

  constructor() {
    // The transport dials forever, which would slow down every later file in this process.
    onTestFinished(() => this.timers.freeze());
    const silent: PeerStream = { write: () => {}, end: () => {}, destroy: () => {} };
    this.#transport = new StreamTransport({
      claim: identityOf(1),
      receiver: this.received,
      settings: resolvePeerTransportOptions({ connectTimeoutMs: 3_600_000 }),
      timers: this.timers,
      wire: { address: "one", dial: () => silent, isOpen: async () => true, close: () => {} },
    });
    this.#transport.setPeers(new Map([[2 as NodeId, "two"]]));
  }

  /** A peer connects, sends these frames, and is gone. */
  connection(...frames: readonly RequestFrame[]): void {
    const handler = this.#transport.accept({ write: () => {}, end: () => {}, destroy: () => {} });
    for (const frame of frames) handler.onFrame(encodeRequest(frame));
    handler.onEnd({ detail: "the connection broke", refused: false, malformed: false });
  }

  async pass(ms: number): Promise<void> {
    await new Promise<void>((resolve) => void this.timers.after(ms, resolve));
  }
}

test("a peer that gave up its attempt before it saw the answer is not reported as dead (E6)", async () => {
  const node = new Listener();
  node.connection(helloOf(2, 1));
  await node.pass(1_000);
  expect(node.received.lost).toEqual([]);
});

test("a peer that was connected, and is gone, is reported as dead", async () => {
  const node = new Listener();
  node.connection(helloOf(2, 1), { type: "forming", bytes: new Uint8Array(0) });
  await node.pass(1_000);
  expect(node.received.lost).toEqual([1]);
  expect(identityOf(2).boot).toBe(1);
});
