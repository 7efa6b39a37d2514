/**
 * Changes of the members, step by step, in a cluster of cores without faults. The simulator's
 * profile `members` makes them under faults.
 */
import { beforeEach, expect, test } from "vitest";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type {
  Configuration,
  MemberChange,
} from "../../../../src/paxos/core/model/configuration.ts";
import type {
  ChangeResult,
  Input,
  ProposalResult,
} from "../../../../src/paxos/core/model/effects.ts";
import type { ProtocolMessage } from "../../../../src/paxos/core/model/messages.ts";
import { resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";
import { PaxosReplica } from "../../../../src/paxos/core/replica.ts";
import { genesisOf } from "../../../../src/paxos/forming/genesis.ts";

const FOUNDERS = [1, 2, 3];
const genesis = genesisOf(
  FOUNDERS.map((id) => ({
    id: id as NodeId,
    storageId: `disk-${id}`,
    role: "voter" as const,
    address: `node-${id}`,
    prio: 0,
  })),
);

interface Sent {
  readonly from: number;
  readonly to: number;
  readonly message: ProtocolMessage;
}

/** Disks write immediately, and messages arrive in order. */
class Cores {
  readonly nodes = new Map<number, PaxosReplica>();
  readonly changes: ChangeResult[] = [];
  readonly proposals: ProposalResult[] = [];
  /** Messages that are lost. */
  isLost: (sent: Sent) => boolean = () => false;
  #request = 0;
  #nowMs = 0;
  readonly #sent: Sent[] = [];

  start(id: number, introduction?: Configuration): void {
    const { image, entries } = genesis;
    const recovered = {
      node: id as NodeId,
      storageId: `disk-${id}`,
      boot: 1,
      image,
      runs: entries.map(({ slot, origin }) => ({ from: slot, origin })),
      tail: entries,
      introduction,
    };
    this.nodes.set(id, new PaxosReplica(recovered, resolveCoreOptions({}), createPrng(id)));
  }

  input(id: number, ...inputs: readonly Input[]): void {
    for (let next: readonly Input[] = inputs; next.length > 0;) {
      const effects = this.at(id).step(next, this.#nowMs);
      this.changes.push(...(effects.changes ?? []));
      this.proposals.push(...effects.proposals);
      for (const { to, message } of effects.sends) this.#sent.push({ from: id, to, message });
      next = [
        ...(effects.persist ? [{ type: "persisted" as const, seq: effects.persist.seq }] : []),
        ...(effects.apply ? [{ type: "applied" as const, through: effects.apply.through }] : []),
      ];
    }
  }

  /** Delivers everything that is in flight. */
  settle(): void {
    for (let sent = this.#sent.shift(); sent !== undefined; sent = this.#sent.shift()) {
      const { from, to, message } = sent;
      if (this.isLost(sent) || !this.nodes.has(to)) continue;
      const storageId = `disk-${from}`;
      this.input(to, { type: "message", from: from as NodeId, storageId, boot: 1, message });
    }
  }

  pass(ticks: number): void {
    for (let tick = 0; tick < ticks; tick++) {
      this.#nowMs += 10;
      for (const id of this.nodes.keys()) this.input(id, { type: "tick" });
      this.settle();
    }
  }

  at(id: number): PaxosReplica {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  get leader(): number {
    for (const [id, node] of this.nodes) if (node.inspect().role === "leader") return id;
    throw new Error("no node leads");
  }

  get configuration(): Configuration {
    return this.at(this.leader).state.configuration;
  }

  /** Requests a change, and delivers all messages. @returns its result, if it has ended */
  change(change: MemberChange, absent?: NodeId): ChangeResult | undefined {
    const id = ++this.#request as never;
    this.input(this.leader, { type: "configure", id, change, absent });
    this.settle();
    return this.changes.find((result) => result.id === id);
  }

  addLearner(id: number): ChangeResult | undefined {
    this.start(id, this.configuration);
    this.change({ type: "add-learner", storageId: `disk-${id}`, address: `node-${id}` });
    this.pass(50);
    return this.changes.at(-1);
  }

  propose(): number {
    const id = ++this.#request;
    this.input(this.leader, { type: "propose", id: id as never, payload: new Uint8Array(1) });
    return id;
  }
}

let cores: Cores;
beforeEach(() => {
  cores = new Cores();
  for (const id of FOUNDERS) cores.start(id);
  cores.pass(200);
});

const rolesIn = ({ members }: Configuration) => members.map(({ id, role }) => `${id} ${role}`);

test("M8: a new disk joins as a learner, catches up, and is promoted", () => {
  expect(cores.addLearner(4)).toMatchObject({ type: "complete" });
  expect(cores.at(4).state.decidedThrough).toBe(cores.at(cores.leader).state.decidedThrough);
  expect(cores.at(4).state.configuration).toEqual(cores.configuration);
  cores.change({ type: "promote", id: 4 as NodeId });
  cores.pass(50);
  expect(rolesIn(cores.configuration)).toEqual(["1 voter", "2 voter", "3 voter", "4 voter"]);
});

test("M1: a change must apply to the member that it names, and adds or removes at most one voter", () => {
  const refused = (change: MemberChange) => cores.change(change);
  const reason = (text: string) => ({ type: "refused", reason: text });
  const { leader } = cores;
  expect(refused({ type: "remove", id: leader as NodeId })).toMatchObject(reason("leader"));
  expect(refused({ type: "remove", id: 9 as NodeId })).toMatchObject(reason("unknown-member"));
  expect(refused({ type: "promote", id: leader as NodeId })).toMatchObject(reason("unchanged"));
  const known = { type: "add-learner", storageId: "disk-2", address: "elsewhere" } as const;
  expect(refused(known)).toMatchObject(reason("known-disk"));
  const before = cores.configuration;
  expect(before.version).toBe(1);
});

test("M2: a leader makes one membership change at a time, and only after it has decided an entry", () => {
  const { leader } = cores;
  cores.isLost = ({ from }) => from === leader;
  const address = (text: string) =>
    ({ type: "set-address", id: 2 as NodeId, address: text }) as const;
  expect(cores.change(address("first"))).toBeUndefined();
  expect(cores.change(address("second"))).toMatchObject({ type: "refused", reason: "busy" });
});

test("M7: a member that does not answer at its new address counts for no quorum", () => {
  const [moved, down] = FOUNDERS.filter((id) => id !== cores.leader) as [NodeId, NodeId];
  cores.nodes.delete(down);
  cores.pass(500);
  const move = { type: "set-address", id: moved, address: "elsewhere" } as const;
  expect(cores.change(move, moved)).toMatchObject({ type: "refused", reason: "would-stop" });
  cores.change(move);
  cores.pass(50);
  expect(cores.changes.at(-1)).toMatchObject({ type: "complete" });
});

test("M3: a proposal made during a membership change waits until the change is decided", () => {
  const { leader } = cores;
  cores.isLost = ({ message }) => message.type === "accepted";
  cores.change({ type: "set-address", id: 2 as NodeId, address: "elsewhere" });
  const at = cores.at(leader).state.log.last;
  const id = cores.propose();
  cores.settle();
  expect(cores.at(leader).state.log.last).toBe(at);
  cores.isLost = () => false;
  cores.pass(100);
  expect(cores.proposals.find((result) => result.id === id)?.type).not.toBe("not-applied");
  expect(cores.at(leader).state.log.last).toBeGreaterThan(at);
});

test("M4: a removed member is notified, and causes no election", () => {
  const { leader } = cores;
  const removed = FOUNDERS.find((id) => id !== leader) ?? 0;
  cores.change({ type: "remove", id: removed as NodeId });
  cores.pass(50);
  expect(cores.configuration.members.map(({ id }) => id)).not.toContain(removed);
  expect(cores.at(removed).state.configuration).toEqual(cores.configuration);
  const ballot = cores.at(leader).state.promised;
  cores.pass(2_000);
  expect(cores.leader).toBe(leader);
  expect(cores.at(leader).state.promised).toEqual(ballot);
});

test("M4: a removed member learns of its removal without waiting for a heartbeat", () => {
  const removed = FOUNDERS.find((id) => id !== cores.leader) ?? 0;
  cores.change({ type: "remove", id: removed as NodeId });
  expect(cores.at(removed).state.configuration.version).toBe(2);
});

test("M6: a change is complete once a quorum of the new configuration knows that it is decided", () => {
  const { leader } = cores;
  const silent = ({ from, to }: Sent): boolean => from === leader && to !== leader;
  let isAccepted = false;
  cores.isLost = (sent) => {
    if (sent.message.type === "accepted") isAccepted = true;
    // The leader decides the change, but no peer learns of the decision.
    return isAccepted && silent(sent);
  };
  expect(cores.change({ type: "set-address", id: 2 as NodeId, address: "new" })).toBeUndefined();
  expect(cores.configuration.version).toBe(2);
  cores.isLost = () => false;
  cores.pass(50);
  expect(cores.changes.at(-1)).toMatchObject({ type: "complete", configuration: { version: 2 } });
});

test("P2: a promoted node votes before it knows of its promotion", () => {
  const { leader } = cores;
  const [second, third] = FOUNDERS.filter((id) => id !== leader) as [number, number];
  cores.addLearner(4);
  cores.change({ type: "remove", id: third as NodeId });
  cores.pass(50);
  cores.isLost = ({ to }) => to === 4;
  cores.change({ type: "promote", id: 4 as NodeId });
  cores.pass(5);
  expect(cores.at(second).state.voters).toContain(4);
  expect(cores.at(4).state.voters).not.toContain(4);
  cores.nodes.delete(leader);
  cores.nodes.delete(third);
  // Wait until node 4 has also noticed that the leader is gone.
  cores.pass(200);
  expect(cores.at(4).state.voters).not.toContain(4);
  cores.isLost = () => false;
  cores.input(second, { type: "campaign" });
  cores.settle();
  expect(cores.leader).toBe(second);
});

test("M4: a node that learns of its removal several changes later causes no election", () => {
  const { leader } = cores;
  const removed = FOUNDERS.find((id) => id !== leader) ?? 0;
  cores.isLost = ({ from, to }) => from === removed || to === removed;
  cores.change({ type: "remove", id: removed as NodeId });
  cores.pass(50);
  cores.addLearner(4);
  cores.change({ type: "promote", id: 4 as NodeId });
  cores.pass(50);
  expect(cores.at(removed).state.configuration.version).toBe(1);
  const ballot = cores.at(leader).state.promised;
  cores.isLost = () => false;
  cores.pass(2_000);
  expect(cores.at(removed).state.configuration).toEqual(cores.configuration);
  expect(cores.at(leader).state.promised).toEqual(ballot);
});

test("C1: a voter that was away follows a leader whom it does not know yet", () => {
  const { leader } = cores;
  const [away, third] = FOUNDERS.filter((id) => id !== leader) as [number, number];
  cores.isLost = ({ from, to }) => from === away || to === away;
  cores.addLearner(4);
  cores.change({ type: "promote", id: 4 as NodeId });
  cores.pass(50);
  cores.change({ type: "remove", id: third as NodeId });
  cores.pass(50);
  expect(rolesIn(cores.configuration)).toHaveLength(3);
  expect(cores.at(away).state.configuration.version).toBe(1);
  // Two of the three voters remain, and one of them has never heard of the other.
  cores.nodes.delete(leader);
  cores.nodes.delete(third);
  cores.isLost = () => false;
  cores.pass(3_000);
  expect(cores.leader).toBe(4);
  const { decidedThrough, configuration } = cores.at(4).state;
  expect(decidedThrough).toBe(cores.at(4).state.log.last);
  expect(cores.at(away).state).toMatchObject({ decidedThrough, configuration });
});

test("a voter learns from its peers, including removed ones, that it is the only voter left", () => {
  const { leader } = cores;
  const [first, second] = FOUNDERS.filter((id) => id !== leader) as [number, number];
  cores.change({ type: "remove", id: first as NodeId });
  cores.pass(50);
  // The second node accepts its own removal, becomes the leader and decides the removal. No peer
  // learns of the decision.
  cores.isLost = ({ from }) => from === second;
  cores.change({ type: "remove", id: second as NodeId });
  cores.pass(200);
  cores.isLost = ({ from, message }) =>
    from === second && (message.type === "decide" || message.type === "timeout-now");
  cores.input(second, { type: "campaign" });
  cores.settle();
  expect(cores.at(second).state.configuration.members.map(({ id }) => id)).toEqual([leader]);
  expect(cores.at(leader).state.configuration.members).toHaveLength(2);
  cores.pass(1_000);
  expect(cores.leader).toBe(leader);
  expect(cores.configuration.members.map(({ id }) => id)).toEqual([leader]);
});
