import { describe, expect, test } from "vitest";
import { type NodeId, type Slot, slot } from "../../../../src/lib/base/ids.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { FETCH_ENTRIES_MAX } from "../../../../src/paxos/core/catchup.ts";
import { BALLOT_ZERO, type Ballot } from "../../../../src/paxos/core/model/ballot.ts";
import { configurationCodec } from "../../../../src/paxos/core/model/configuration.ts";
import type { Effects, Input, RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import { createEntry, type Entry } from "../../../../src/paxos/core/model/entry.ts";
import type { PersistBatch } from "../../../../src/paxos/core/model/image.ts";
import type {
  FetchRequestMessage,
  ProtocolMessage,
} from "../../../../src/paxos/core/model/messages.ts";
import { resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";
import type { SnapshotMeta } from "../../../../src/paxos/core/model/snapshot.ts";
import { PaxosReplica } from "../../../../src/paxos/core/replica.ts";
import { genesisOf } from "../../../../src/paxos/forming/genesis.ts";

const genesis = genesisOf(
  [1, 2, 3].map(
    (id) =>
      ({ id: id as NodeId, storageId: `disk-${id}`, role: "voter", address: "", prio: 0 }) as const,
  ),
);

function ballot(round: number, node: number): Ballot {
  return { round, prio: 0, node: node as NodeId };
}

function extend(log: readonly Entry[], origin: Ballot, ...texts: string[]): Entry[] {
  const longer = [...log];
  for (const text of texts) {
    const before = longer.at(-1);
    const payload = new TextEncoder().encode(text);
    longer.push(
      createEntry({
        slot: slot((before?.slot ?? 0) + 1),
        origin,
        kind: "app",
        payload,
        previousChain: before?.chain ?? 0,
      }),
    );
  }
  return longer;
}

interface Held {
  readonly log: readonly Entry[];
  readonly promised: Ballot;
  readonly accepted: Ballot;
  readonly decided: number;
  /** The first slot in memory. */
  readonly cachedFrom?: number;
}

/** Node 1, started with this state on its disk. */
function replica({ log, promised, accepted, decided, cachedFrom = 1 }: Held): PaxosReplica {
  const last = log.at(-1) ?? genesis.entries[0];
  if (last === undefined) throw new TypeError("a log has a first entry");
  const ends = {
    last: last.slot,
    lastOrigin: last.origin,
    lastChain: last.chain,
    decidedThrough: slot(decided),
  };
  const image = { ...genesis.image, promised, accepted, ...ends };
  const runs = log.map(({ slot: from, origin }) => ({ from, origin }));
  const recovered = {
    node: 1 as NodeId,
    storageId: "disk-1",
    boot: 1,
    image,
    runs,
    tail: log.slice(cachedFrom - 1),
  };
  return new PaxosReplica(recovered, resolveCoreOptions(), createPrng(1));
}

function from(node: number, message: ProtocolMessage): Input {
  return { type: "message", from: node as NodeId, storageId: `disk-${node}`, boot: 1, message };
}

test("entries that a write in flight replaces are not served from the disk", () => {
  const facts = extend(
    genesis.entries,
    ballot(1, 3),
    ...Array.from({ length: 39 }, (_, index) => `fact ${index}`),
  );
  const mine = extend(facts, ballot(1, 3), "old", "old");
  const decided = extend(facts, ballot(2, 2), "new", "new");
  const node = replica({
    log: mine,
    promised: ballot(2, 2),
    accepted: ballot(1, 3),
    decided: 40,
    cachedFrom: 40,
  });
  const sync = {
    ballot: ballot(2, 2),
    base: slot(40),
    baseOrigin: ballot(1, 3),
    entries: decided.slice(40),
    floor: slot(42),
    decidedThrough: slot(42),
  };
  const request = {
    id: { boot: 1, count: 1 },
    kind: "facts",
    after: slot(10),
    afterOrigin: ballot(1, 3),
    maxBytes: 2 ** 20,
  } as const;
  const { persist, serve } = node.step(
    [from(2, { type: "sync", ...sync }), from(3, { type: "fetch-request", ...request })],
    0,
  );
  expect(persist?.ops).toMatchObject([{ type: "truncate", from: 41 }, { type: "append" }]);
  expect(serve).toMatchObject([{ to: 3, after: 10, through: 40, decidedThrough: 40 }]);
});

test.each([
  ["in memory", 1],
  ["on the disk", 3_000],
])("many small entries %s are sent in several replies", (_, cachedFrom) => {
  const log = extend(
    genesis.entries,
    ballot(1, 3),
    ...Array.from({ length: 2_999 }, (_, index) => `${index}`),
  );
  const promised = ballot(1, 3);
  const node = replica({ log, promised, accepted: promised, decided: 3_000, cachedFrom });
  const after = slot(10);
  const { sends, serve } = node.step(
    [
      from(3, {
        type: "fetch-request",
        id: { boot: 1, count: 1 },
        kind: "facts",
        after,
        afterOrigin: promised,
        maxBytes: 2 ** 20,
      }),
    ],
    0,
  );
  const replies = sends.flatMap(({ message }) =>
    message.type === "fetch-reply" ? [message.entries.at(-1)?.slot] : [],
  );
  expect([...replies, ...serve.map(({ through }) => through)]).toEqual([after + FETCH_ENTRIES_MAX]);
});

describe("entries that this leader cannot have sent are dropped, and the node continues", () => {
  const log = extend(genesis.entries, ballot(5, 2), "a");
  const leaderBallot = ballot(6, 2);
  test.each<readonly [what: string, origin: Ballot]>([
    ["an origin below the one before it", ballot(3, 2)],
    ["an origin above the leader's ballot", ballot(9, 2)],
  ])("%s", (_, origin) => {
    const node = replica({ log, promised: leaderBallot, accepted: ballot(5, 2), decided: 2 });
    const entries = extend(log, origin, "b").slice(-1);
    const sync = {
      ballot: leaderBallot,
      base: slot(2),
      baseOrigin: ballot(5, 2),
      entries,
      floor: slot(3),
      decidedThrough: slot(3),
    };
    const { events, fence } = node.step([from(2, { type: "sync", ...sync })], 0);
    expect(events).toContainEqual({
      type: "dropped",
      from: 2,
      message: "sync",
      reason: "malformed",
    });
    expect(fence).toBeUndefined();
    expect(node.inspect().image.last).toBe(2);
  });

  test("an origin above the leader's ballot, in an accept", () => {
    const node = replica({ log, promised: leaderBallot, accepted: ballot(5, 2), decided: 2 });
    const start = extend(log, leaderBallot, "b");
    const sync = {
      ballot: leaderBallot,
      base: slot(2),
      baseOrigin: ballot(5, 2),
      entries: start.slice(-1),
      floor: slot(3),
      decidedThrough: slot(3),
    };
    const entries = extend(start, ballot(9, 2), "c").slice(-1);
    const accept = {
      ballot: leaderBallot,
      base: slot(3) as Slot,
      baseChain: start.at(-1)?.chain ?? 0,
      entries,
      decidedThrough: slot(3),
    };
    const { events } = node.step(
      [from(2, { type: "sync", ...sync }), from(2, { type: "accept", ...accept })],
      0,
    );
    expect(events).toContainEqual({
      type: "dropped",
      from: 2,
      message: "accept",
      reason: "malformed",
    });
    expect(node.inspect().image.last).toBe(3);
  });
});

test("a message from a non-member does not raise the next ballot", () => {
  const log = extend(genesis.entries, ballot(5, 2), "a");
  const node = replica({ log, promised: ballot(5, 2), accepted: ballot(5, 2), decided: 2 });
  const heartbeat = {
    round: 1,
    ballot: ballot(2 ** 53 - 1, 99),
    decidedThrough: slot(0),
    readSeq: 0,
    configVersion: 0,
  };
  node.step(
    [
      {
        type: "message",
        from: 99 as NodeId,
        storageId: "who",
        boot: 1,
        message: { type: "heartbeat", ...heartbeat },
      },
    ],
    0,
  );
  for (let tick = 1; node.inspect().role === "follower" && tick < 1_000; tick++) {
    const { sends } = node.step([{ type: "tick" }], tick * 10);
    for (const { to, message } of sends) {
      if (message.type !== "heartbeat") continue;
      const answer = {
        round: message.round,
        promised: ballot(5, 2),
        happy: false,
        hasRoom: true,
        configVersion: 1,
        decidedThrough: slot(2),
        last: slot(2),
        readSeq: 0,
      };
      node.step([from(to, { type: "heartbeat-reply", ...answer })], tick * 10);
    }
  }
  expect(node.inspect()).toMatchObject({ role: "candidate", ballot: { round: 6 } });
});

describe("a campaign input", () => {
  const start = {
    log: [...genesis.entries],
    promised: ballot(0, 1),
    accepted: genesis.image.accepted,
    decided: 1,
  };
  const tick: Input = { type: "tick" };
  const campaign: Input = { type: "campaign" };
  const probation = Array.from({ length: resolveCoreOptions().probationTicks }, () => tick);

  test("makes a follower or a candidate campaign immediately, with a new ballot", () => {
    const node = replica(start);
    node.step(probation, 0);
    const first = node.step([campaign], 0);
    expect(node.inspect()).toMatchObject({ role: "candidate", ballot: { round: 1, node: 1 } });
    expect(first.sends).toEqual([]); // no other node sees the ballot before the disk has it (W2)
    expect(first.persist?.image.promised).toMatchObject({ round: 1, node: 1 });
    node.step([campaign], 0);
    expect(node.inspect()).toMatchObject({ role: "candidate", ballot: { round: 2, node: 1 } });
  });

  test("is ignored during probation (I4)", () => {
    const node = replica(start);
    expect(node.step([campaign], 0).persist).toBeUndefined();
    expect(node.inspect().role).toBe("follower");
  });

  test("is ignored at a node that is not a voter", () => {
    const image = { ...genesis.image, promised: ballot(0, 1) };
    const recovered = {
      node: 1 as NodeId,
      storageId: "another disk",
      boot: 1,
      image,
      runs: [{ from: slot(1), origin: image.lastOrigin }],
    };
    const node = new PaxosReplica(
      { ...recovered, tail: genesis.entries },
      resolveCoreOptions(),
      createPrng(1),
    );
    node.step(probation, 0);
    expect(node.step([campaign], 0).persist).toBeUndefined();
    expect(node.inspect().role).toBe("follower");
  });
});

test("a peer that lacks only a compacted entry must catch up, even if the storage returned it (A1)", () => {
  const origin = ballot(1, 3);
  const log = extend(genesis.entries, origin, "shared", "compacted");
  const chain = log.at(-1)?.chain ?? 0;
  const image = {
    ...genesis.image,
    promised: origin,
    accepted: origin,
    last: slot(3),
    lastOrigin: origin,
    lastChain: chain,
    decidedThrough: slot(3),
    compactedThrough: slot(3),
    compactedOrigin: origin,
    compactedChain: chain,
  };
  const { configuration } = image;
  const snapshot = { id: "a", slot: slot(3), origin, chain, configuration, bytes: 1, sha256: "" };
  const disk = { node: 1 as NodeId, storageId: "disk-1", boot: 1, image, snapshot };
  const options = resolveCoreOptions();
  const node = new PaxosReplica({ ...disk, runs: [], tail: log.slice(2) }, options, createPrng(1));
  for (let tick = 0; tick < options.probationTicks; tick++) node.step([{ type: "tick" }], 0);
  const { persist } = node.step([{ type: "campaign" }], 0);
  if (persist === undefined) throw new TypeError("a candidate stores its ballot");
  node.step([{ type: "persisted", seq: persist.seq }], 0);

  const promise = from(2, {
    type: "promise",
    ballot: ballot(2, 1),
    accepted: origin,
    last: slot(2),
    lastOrigin: origin,
    decidedThrough: slot(2),
    decidedOrigin: origin,
    cut: 0,
    compactedThrough: slot(0),
    configuration,
  });
  const { sends } = node.step([promise], 0);
  expect(sends.find(({ to }) => to === 2)?.message).toMatchObject({ type: "catchup-hint" });
});

test("a proposal whose slot is replaced by a snapshot has an unknown outcome (D4)", () => {
  const node = replica({
    log: [...genesis.entries],
    promised: BALLOT_ZERO,
    accepted: BALLOT_ZERO,
    decided: 1,
  });
  const step = (...inputs: Input[]): Effects => {
    const effects = node.step(inputs, 0);
    const { persist } = effects;
    if (persist !== undefined) node.step([{ type: "persisted", seq: persist.seq }], 0);
    return effects;
  };
  // Let the probation end, so that the node can campaign.
  for (let tick = 0; tick < 60; tick++) step({ type: "tick" });
  step({ type: "campaign" });
  const [first] = genesis.entries;
  const ballot = node.inspect().ballot;
  if (first === undefined || ballot === undefined) {
    throw new TypeError("it campaigns, on a log that has a first entry");
  }
  const state = {
    accepted: BALLOT_ZERO,
    last: slot(1),
    lastOrigin: first.origin,
    decidedThrough: slot(1),
    decidedOrigin: first.origin,
    cut: 0,
  };
  const { configuration } = genesis.image;
  step(from(2, { type: "promise", ballot, ...state, compactedThrough: slot(0), configuration }));
  expect(node.inspect().role).toBe("leader");
  const id = 7 as RequestNumber;
  step({ type: "propose", id, payload: new Uint8Array(3) });
  // Another node leads, and has compacted its log while this node was away.
  for (let tick = 0; tick < 200; tick++) step({ type: "tick" });
  expect(node.inspect().role).toBe("follower");
  const meta = {
    id: "a".repeat(32),
    slot: slot(9),
    origin: { ...ballot, round: 9 },
    chain: 1,
    configuration,
    bytes: 1,
    sha256: "0".repeat(64),
  };
  const { proposals, persist } = step({ type: "snapshot-pulled", meta });
  expect(persist?.ops).toMatchObject([{ type: "install", keepTail: false }]);
  expect(node.decidedThrough).toBe(9);
  expect(proposals).toEqual([{ id, type: "unknown" }]);
});

test("S2: a snapshot that replaces undecided entries counts as a cut", () => {
  const origin = ballot(1, 3);
  const log = extend(genesis.entries, origin, "a", "b", "c");
  const node = replica({ log, promised: origin, accepted: origin, decided: 1 });
  const meta = {
    id: "a".repeat(32),
    slot: slot(2),
    origin: ballot(2, 2),
    chain: 1,
    configuration: genesis.image.configuration,
    bytes: 1,
    sha256: "0".repeat(64),
  };
  const { persist } = node.step([{ type: "snapshot-pulled", meta }], 0);
  // Without the cut, peers would mistake the shorter log for a rolled-back disk (I3).
  expect(persist?.image).toMatchObject({ accepted: origin, last: 2, cut: 1 });
});

test("a new leader appends nothing after an undecided configuration (M3), and writes that it is decided with the next entry (W6)", () => {
  const { configuration, lastChain } = genesis.image;
  const origin = ballot(1, 3);
  const next = { ...configuration, version: 2, slot: slot(2) };
  const pending = createEntry({
    slot: slot(2),
    origin,
    kind: "config",
    payload: configurationCodec.encode(next),
    previousChain: lastChain,
  });
  const log = [...genesis.entries, pending];
  const node = replica({ log, promised: origin, accepted: origin, decided: 1 });
  const writes: PersistBatch[] = [];
  const step = (input: Input): Effects => {
    const effects = node.step([input], 0);
    const { persist } = effects;
    if (persist === undefined) return effects;
    writes.push(persist);
    step({ type: "persisted", seq: persist.seq });
    return effects;
  };
  for (let tick = 0; tick < 60; tick++) step({ type: "tick" });
  step({ type: "campaign" });
  const mine = node.inspect().ballot;
  if (mine === undefined) throw new TypeError("it campaigns");
  const state = {
    accepted: origin,
    last: slot(2),
    lastOrigin: origin,
    decidedThrough: slot(1),
    decidedOrigin: genesis.image.lastOrigin,
    cut: 0,
  };
  const promise = { ballot: mine, ...state, compactedThrough: slot(0), configuration };
  step(from(2, { type: "promise", ...promise }));
  expect(node.inspect()).toMatchObject({ role: "leader", image: { last: 2, decidedThrough: 1 } });
  const id = 7 as RequestNumber;
  const { proposals } = step({ type: "propose", id, payload: new Uint8Array(3) });
  expect(proposals).toMatchObject([{ id, type: "not-applied" }]);

  writes.length = 0;
  step(from(2, { type: "accepted", ballot: mine, through: slot(2), cut: 0 }));
  expect(writes).toMatchObject([
    {
      ops: [{ type: "append", entries: [{ slot: 3, kind: "start" }] }],
      image: { last: 3, decidedThrough: 2, configuration: { version: 2 } },
    },
  ]);
});

test("no snapshot is pulled while the disk has no room, and the pull is retried later", () => {
  const node = replica({
    log: genesis.entries,
    promised: BALLOT_ZERO,
    accepted: BALLOT_ZERO,
    decided: 1,
  });
  const snapshot: SnapshotMeta = {
    id: "5".repeat(32),
    slot: slot(50),
    origin: ballot(1, 2),
    chain: 7,
    configuration: genesis.image.configuration,
    bytes: 10,
    sha256: "5".repeat(64),
  };
  const pulled: unknown[] = [];
  const asked: { readonly to: number; readonly request: FetchRequestMessage }[] = [];
  const step = (...inputs: readonly Input[]): void => {
    const { sends, pull } = node.step(inputs, 0);
    if (pull !== undefined) pulled.push(pull);
    for (const { to, message } of sends) {
      if (message.type === "fetch-request") asked.push({ to, request: message });
      if (message.type === "heartbeat") step(from(to, isAhead(message.round)));
    }
  };
  /** Answers the oldest fetch-request with an offer. */
  const offer = (): number | undefined => {
    const { to, request } = asked.shift() ?? {};
    if (to === undefined || request === undefined) return undefined;
    const { id, after } = request;
    const decidedThrough = slot(60);
    step(from(to, { type: "fetch-reply", id, after, entries: [], decidedThrough, snapshot }));
    return to;
  };
  const pass = (ticks: number): void => {
    for (let tick = 0; tick < ticks; tick++) step({ type: "tick" });
  };
  const { heartbeatTicks, retransmitTicks } = resolveCoreOptions();
  pass(2 * heartbeatTicks);
  // The node also asks node 3, which may still have the entries.
  expect([offer(), asked.length]).toEqual([2, 1]);
  // Node 3 does not reply.
  asked.length = 0;
  step({ type: "disk-room", room: "none" });
  pass(retransmitTicks + heartbeatTicks);
  expect([pulled, asked]).toEqual([[], []]);
  step({ type: "disk-room", room: "enough" });
  pass(heartbeatTicks);
  expect([offer(), offer()]).toEqual([2, 3]);
  expect(pulled).toMatchObject([{ meta: snapshot }]);
});

/** The reply of a peer that has a working leader, and has decided 60 slots. */
function isAhead(round: number): ProtocolMessage {
  return {
    type: "heartbeat-reply",
    round,
    promised: BALLOT_ZERO,
    happy: true,
    hasRoom: true,
    configVersion: 1,
    decidedThrough: slot(60),
    last: slot(60),
    readSeq: 0,
  };
}
