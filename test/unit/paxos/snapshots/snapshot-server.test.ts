/** The sending half of a snapshot transfer, while its disk is slow. */
import { describe, expect, test } from "vitest";
import { type NodeId, slot } from "../../../../src/lib/base/ids.ts";
import { resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";
import { SnapshotServer } from "../../../../src/paxos/turn/snapshot-server.ts";

const snapshot = "00".repeat(16);
const peer = 2 as NodeId;
const server = () =>
  new SnapshotServer(resolveCoreOptions({}), [
    {
      id: snapshot,
      slot: slot(7),
      origin: { round: 1, prio: 0, node: 1 as NodeId },
      chain: 0,
      bytes: 1 << 20,
      sha256: "00".repeat(32),
      configuration: { version: 1, members: [] },
    } as never,
  ]);
const ask = (position: number) =>
  ({ type: "snapshot-request", snapshot, position, length: 16 }) as const;

test("a chunk that is being read is not read again for the same peer", () => {
  const sender = server();
  const work = sender.onRequest(peer, ask(0), 0);
  if (work === undefined || !("type" in work) || work.type !== "read") throw new Error("no read");
  expect(sender.onRequest(peer, ask(0), 1)).toBeUndefined();
  expect(sender.onRequest(3 as NodeId, ask(0), 1)).toMatchObject({ type: "read" });
  expect(sender.onRequest(peer, ask(16), 1)).toMatchObject({ type: "read" });

  sender.onRead(work.request, new Uint8Array(16));
  expect(sender.onRequest(peer, ask(0), 2), "the piece was lost on its way").toMatchObject({
    type: "read",
  });
});

test("a peer waits for 256 chunks at most", () => {
  const sender = server();
  const answers = Array.from({ length: 300 }, (_, i) => sender.onRequest(peer, ask(16 * i), 0));
  expect(answers.filter((answer) => answer !== undefined)).toHaveLength(256);
});

describe("a snapshot that a peer finds damaged (S5)", () => {
  test("is checked, and then not again for a while if it is intact", () => {
    const { snapshotTicks } = resolveCoreOptions({});
    const sender = server();
    expect(sender.doubt(snapshot, 0)).toMatchObject({ type: "check", meta: { id: snapshot } });
    expect(sender.doubt(snapshot, 1), "the check is running").toBeUndefined();
    expect(sender.onChecked(snapshot, true, 2)).toBeUndefined();
    expect(sender.doubt(snapshot, 3)).toBeUndefined();
    expect(sender.doubt(snapshot, 3 + 10 * snapshotTicks)).toMatchObject({ type: "check" });
  });

  test("is suspected if a peer that was sent all of it begins again", () => {
    const sender = server();
    const last = (1 << 20) - 16;
    for (const position of [0, last]) {
      expect(sender.beginsAgain(peer, ask(position))).toBe(false);
      sender.onRequest(peer, ask(position), 0);
      sender.onRead({ to: peer, snapshot, position, length: 16 }, new Uint8Array(16));
    }
    expect(sender.beginsAgain(peer, ask(last)), "the last piece was lost").toBe(false);
    expect(sender.beginsAgain(3 as NodeId, ask(0))).toBe(false);
    expect(sender.beginsAgain(peer, ask(0))).toBe(true);
  });

  test("is not served any more if it is damaged", () => {
    const sender = server();
    sender.doubt(snapshot, 0);
    expect(sender.onChecked(snapshot, false, 1)).toMatchObject({ id: snapshot });
    expect(sender.onRequest(peer, ask(0), 2)).toMatchObject({
      message: { type: "snapshot-chunk", snapshot, position: 0, crc: 0 },
    });
    expect(sender.doubt(snapshot, 3)).toBeUndefined();
  });
});

test("a request for no bytes keeps the snapshot and the log after it, and reads nothing (S4)", () => {
  const { snapshotTicks } = resolveCoreOptions({});
  const sender = server();
  const kept = { newest: slot(9), compactedThrough: slot(7), isTight: true };
  for (let tick = 0; tick < 5 * snapshotTicks; tick += snapshotTicks / 5) {
    expect(sender.onRequest(peer, { ...ask(1 << 20), length: 0 }, tick)).toBeUndefined();
    expect(sender.expire(tick, kept)).toEqual([]);
    expect(sender.servedFrom).toBe(7);
  }
  expect(sender.expire(6 * snapshotTicks, kept)).toMatchObject([{ id: snapshot }]);
});
