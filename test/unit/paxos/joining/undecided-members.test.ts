/** Disks and nodes that meet a configuration which is not decided, or that they are no part of. */
import { expect, test } from "vitest";
import { type NodeId, slot } from "../../../../src/lib/base/ids.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { Ballot } from "../../../../src/paxos/core/model/ballot.ts";
import {
  type Configuration,
  configurationCodec,
  MEMBERS_MAX,
} from "../../../../src/paxos/core/model/configuration.ts";
import type { Input, RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import { createEntry, type Entry } from "../../../../src/paxos/core/model/entry.ts";
import type { Image } from "../../../../src/paxos/core/model/image.ts";
import type { ProtocolMessage } from "../../../../src/paxos/core/model/messages.ts";
import { resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";
import { PaxosReplica } from "../../../../src/paxos/core/replica.ts";
import { genesisOf } from "../../../../src/paxos/forming/genesis.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";

const ONE = 1 as NodeId;
const TWO = 2 as NodeId;
const FOUR = 4 as NodeId;
const members = [1, 2, 3].map((id) => ({
  id: id as NodeId,
  storageId: `disk-${id}`,
  role: "voter" as const,
  address: `node-${id}`,
  prio: 0,
}));
const genesis = genesisOf(members);
const ballot: Ballot = { round: 5, prio: 0, node: TWO };

function startNode(
  node: NodeId,
  introduction?: Configuration,
  { image, entries } = genesis,
): PaxosReplica {
  const runs = entries.map(({ slot: from, origin }) => ({ from, origin }));
  const disk = { storageId: `disk-${node}`, boot: 1, image, runs, tail: entries, introduction };
  return new PaxosReplica({ node, ...disk }, resolveCoreOptions({}), createPrng(node));
}

/** Takes a step, and what follows from its writes. @returns what was sent */
function run(replica: PaxosReplica, ...inputs: readonly Input[]): readonly ProtocolMessage[] {
  const { persist, sends } = replica.step(inputs, 0);
  const sent = sends.map(({ message }) => message);
  return persist === undefined
    ? sent
    : [...sent, ...run(replica, { type: "persisted", seq: persist.seq })];
}

function pass(replica: PaxosReplica, ticks: number): readonly ProtocolMessage[] {
  return Array.from({ length: ticks }, () => run(replica, { type: "tick" })).flat();
}

/** Entries that follow the first one: configurations where a version is given. */
function logOf(origin: Ballot, image: Image, ...versions: (number | undefined)[]): Entry[] {
  let previousChain = image.lastChain;
  return versions.map((version, index) => {
    const at = slot(image.last + 1 + index);
    const payload =
      version === undefined
        ? new Uint8Array()
        : configurationCodec.encode({ ...image.configuration, version, slot: at });
    const kind = version === undefined ? "start" : "config";
    const entry = createEntry({ slot: at, origin, kind, payload, previousChain });
    previousChain = entry.chain;
    return entry;
  });
}

test("M3: a follower writes nothing that follows undecided members, in whatever message it comes", () => {
  const [start, config, next] = logOf(ballot, genesis.image, undefined, 2, undefined) as [
    Entry,
    Entry,
    Entry,
  ];
  const from = (message: ProtocolMessage): Input => {
    return { type: "message", from: TWO, storageId: "disk-2", boot: 1, message };
  };
  const { accepted, last, lastOrigin, decidedThrough } = genesis.image;
  const prepare = { type: "prepare", ballot, accepted, last, lastOrigin, decidedThrough } as const;
  const sync = { type: "sync", ballot, base: last, baseOrigin: lastOrigin, floor: start.slot };
  const accept = (before: Entry, ...entries: Entry[]): Input =>
    from({
      type: "accept",
      ballot,
      base: before.slot,
      baseChain: before.chain,
      entries,
      decidedThrough: start.slot,
    });
  const follower = (): PaxosReplica => {
    const replica = startNode(ONE);
    pass(replica, 60);
    run(replica, from(prepare));
    run(replica, from({ ...sync, type: "sync", entries: [start], decidedThrough }));
    return replica;
  };
  const claim = /nothing follows an undecided configuration/;
  const together = follower();
  expect(() => run(together, accept(start, config, next))).toThrow(claim);
  const apart = follower();
  run(apart, accept(start, config));
  expect(apart.inspect().durable.last).toBe(config.slot);
  expect(() => run(apart, accept(config, next))).toThrow(claim);
  expect(apart.inspect().durable.last).toBe(config.slot);
});

test("W6: a disk on which entries follow undecided members is refused", async () => {
  const disk = new FaultyDisk();
  const open = () => openWal({ directory: "/data", node: ONE, disk });
  const storage = await open();
  const founders = [{ id: ONE, address: "node-1:1", storageId: storage.storageId }];
  await storage.found({ type: "formed", charter: { clusterId: "c".repeat(32), founders } });
  const { image } = storage.recovered();
  const own = { ...ballot, node: ONE };
  for (const [index, entry] of logOf(own, image, 2, undefined).entries()) {
    const end = { last: entry.slot, lastOrigin: own, lastChain: entry.chain };
    await storage.write({
      seq: index + 1,
      image: { ...image, promised: own, accepted: own, ...end },
      ops: [{ type: "append", entries: [entry] }],
    });
  }
  await storage.close();
  await expect(open()).rejects.toThrow(/entries follow configuration 2, which is not decided/);
});

test("M1: a leader refuses one member more than a configuration has room for", () => {
  const many = Array.from({ length: MEMBERS_MAX }, (_, index) => ({
    id: (index + 1) as NodeId,
    storageId: `disk-${index + 1}`,
    address: "",
    prio: 0,
    role: index === 0 ? ("voter" as const) : ("learner" as const),
  }));
  const alone = startNode(ONE, undefined, genesisOf(many));
  pass(alone, 100);
  expect(alone.inspect().role).toBe("leader");
  const change = { type: "add-learner", storageId: "disk-new", address: "" } as const;
  const { changes } = alone.step([{ type: "configure", id: 1 as RequestNumber, change }], 0);
  expect(changes).toEqual([{ id: 1, type: "refused", reason: "too-many-members" }]);
});

test("M8: a disk that joins counts no votes by the members that it was introduced to", () => {
  const address = { storageId: "disk-4", role: "voter", address: "node-4", prio: 0 } as const;
  const alone = { version: 9, slot: slot(90), members: [{ id: FOUR, ...address }] };
  const joining = startNode(FOUR, { ...alone, nextNodeId: 5 as NodeId });
  const sent = pass(joining, 3_000);
  expect(joining.inspect()).toMatchObject({ role: "follower", image: genesis.image });
  expect(sent.filter(({ type }) => type !== "heartbeat")).toEqual([]);
  expect(joining.state.voters).toEqual([1, 2, 3]);
});
