/** The simulator's check that a catch-up sends its data about once. */
import { expect, test } from "vitest";
import { type NodeId, slot } from "../../../src/lib/base/ids.ts";
import { BALLOT_ZERO, type Ballot } from "../../../src/paxos/core/model/ballot.ts";
import { createEntry } from "../../../src/paxos/core/model/entry.ts";
import type { PaxosMessage } from "../../../src/paxos/core/model/messages.ts";
import { resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import { CatchUpTraffic } from "../../../src/testing/cluster/safety/traffic.ts";

const TIMEOUT_US = 1_000;
const OPTIONS = { ...resolveCoreOptions({}), maxFetchBytes: 300, maxEntryBytes: 256 };
const ENTRY = createEntry({
  slot: slot(2),
  origin: BALLOT_ZERO,
  kind: "app",
  payload: new Uint8Array(OPTIONS.maxEntryBytes),
  previousChain: 0,
});

test("a node may fetch an entry again after each source has exceeded the timeout", () => {
  expect(() => checkFetches([2, 3, 4, 5, 2], 1.4 * TIMEOUT_US)).not.toThrow();
});

test("a node must not repeat fetches that were answered in time", () => {
  expect(() => checkFetches([2, 3, 4], 0.9 * TIMEOUT_US)).toThrow("the missing bytes");
});

test("a node must not keep giving up on sources that are equally slow each time", () => {
  expect(() => checkFetches([2, 3, 2, 3, 2], 1.4 * TIMEOUT_US)).toThrow("the missing bytes");
});

test("entries may be sent again if the node had promised a higher ballot when they arrived", () => {
  expect(() => checkAccepts({ ...BALLOT_ZERO, round: 1 })).not.toThrow();
});

test("entries must not be sent again if the node could accept them", () => {
  expect(() => checkAccepts(BALLOT_ZERO)).toThrow("the missing bytes");
});

/** Checks a catch-up in which the same accept reaches node 1 four times, while it has this promise. */
function checkAccepts(promised: Ballot): void {
  const node = 1 as NodeId;
  const base = slot(1);
  const traffic = new CatchUpTraffic(node, base, TIMEOUT_US);
  const message: PaxosMessage = {
    type: "accept",
    ballot: BALLOT_ZERO,
    base,
    baseChain: 0,
    entries: [ENTRY],
    decidedThrough: base,
  };
  for (let sentAt = 0; sentAt < 4; sentAt++) {
    traffic.onSend({ from: 2 as NodeId, to: node, message, sentAt, arrivesAt: sentAt });
    traffic.onArrival(node, message, promised);
  }
  traffic.check(OPTIONS, 1);
}

/** Checks a catch-up in which node 1 fetches the same entry from each of these sources in turn. */
function checkFetches(sources: readonly number[], takesUs: number): void {
  const node = 1 as NodeId;
  const after = slot(1);
  const traffic = new CatchUpTraffic(node, after, TIMEOUT_US);
  for (const [count, source] of sources.entries()) {
    const id = { boot: 1, count };
    const peer = source as NodeId;
    const sentAt = count * takesUs;
    const request: PaxosMessage = {
      type: "fetch-request",
      id,
      kind: "facts",
      after,
      afterOrigin: BALLOT_ZERO,
      maxBytes: OPTIONS.maxFetchBytes,
    };
    const reply: PaxosMessage = {
      type: "fetch-reply",
      id,
      after,
      entries: [ENTRY],
      decidedThrough: ENTRY.slot,
    };
    traffic.onSend({ from: node, to: peer, message: request, sentAt, arrivesAt: sentAt });
    traffic.onSend({ from: peer, to: node, message: reply, sentAt, arrivesAt: sentAt + takesUs });
  }
  traffic.check(OPTIONS, 0);
}
