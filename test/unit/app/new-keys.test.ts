/** The rule for new sequence keys in commands and compound entries, on a simulated cluster. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { defineMachine } from "../../../src/app/index.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { checkMachine, TestCluster } from "../../../src/testing/index.ts";
import { deployAll, startOnInputs } from "../../support/app/input-log.ts";
import { TallyMachine } from "../../support/paxos/tally-machine.ts";

const box = defineMachine({
  state: {},
  sharedSequences: ["*"],
  commands: { take: (_, key: string, tx) => tx.nextNumber(key, { first: 1n }) },
});

class Register extends TallyMachine {
  override check(): undefined {
    return undefined;
  }

  override apply(): Uint8Array {
    return new Uint8Array();
  }
}

const REFUSED = { code: "TSO_INVALID_ARGUMENT", detail: expect.stringContaining("initSeq") };
const FAILED = { ...REFUSED, code: "TSO_COMMAND_FAILED" };

async function start(flushDelayMs = 0) {
  const machines = () => ({ box, register: new Register() });
  const cluster = await TestCluster.start({ machines, seed: 1, linkDelayMs: 20, flushDelayMs });
  const leader = await cluster.serves();
  const propose = (id: number, key: string, claim?: string) => {
    const command = takeBlocks({ key, count: 1, ...(claim && { claim }) });
    const { register } = cluster.node(id).machines;
    return register.proposeTogether([{ channel: "oracle", command }], new Uint8Array());
  };
  return { cluster, leader, follower: (leader % 3) + 1, propose };
}

test("only initSeq creates an accidental key, which then works in every way", async () => {
  const { cluster, leader, follower, propose } = await start();
  await using _ = cluster;
  const { machines, oracle } = cluster.node(follower);
  await oracle.initSeq("twin\r", 1n);
  for (const key of ["a/undefined", "a-null", "a /b", "a\r", "\ufeffa", "twin"]) {
    await expect(machines.box.take(key)).rejects.toMatchObject(FAILED);
    await expect(propose(leader, key)).rejects.toMatchObject(REFUSED);
    await expect(propose(leader, key, "order")).rejects.toMatchObject(REFUSED);
    await expect(oracle.getSeq(key)).rejects.toMatchObject(REFUSED);
    await expect(oracle.getSeq(key, 1, { first: 1n })).rejects.toMatchObject(REFUSED);
    expect(await oracle.peekSeq(key)).toBeUndefined();
    await oracle.initSeq(key, 5n);
    expect(await machines.box.take(key)).toBe(5n);
    expect(await propose(leader, key)).toMatchObject({ type: "applied" });
    expect(await oracle.getSeq(key)).toMatchObject({ start: 7n });
  }
});

test("a look-alike is still known after snapshots, restarts and a new leader", async () => {
  const { cluster, leader } = await start();
  await using _ = cluster;
  await cluster.node(leader).oracle.initSeq("a\r", 1n);
  for (let calls = 0; calls < 450; calls++) await cluster.node(leader).machines.box.take("b");
  for (const id of cluster.ids) {
    expect(cluster.node(id).status().compactedThrough).toBeGreaterThan(20);
    cluster.kill(id);
  }
  await cluster.heal();
  const { machines, oracle } = cluster.node(await cluster.serves());
  await expect(machines.box.take("a")).rejects.toMatchObject(FAILED);
  await expect(oracle.getSeq("a")).rejects.toMatchObject(REFUSED);
  expect(await machines.box.take("a\r")).toBe(1n);
});

test("a key whose creation is in flight is not refused", async () => {
  // A barrier needs no flush, so it ends before the creation does.
  const { cluster, leader, propose } = await start(150);
  await using _ = cluster;
  const { machines, oracle } = cluster.node(leader);
  await machines.box.take("other");
  await oracle.peekSeq("other");
  const initialised = oracle.initSeq("a\r", 5n);
  await cluster.pass(10);
  const { last = 0, appliedThrough = 0 } = cluster.node(leader).status();
  expect(last).toBeGreaterThan(appliedThrough);
  const [outcome, number] = await Promise.all([propose(leader, "a\r"), machines.box.take("a\r")]);
  expect([outcome.type, number]).toEqual(["applied", 6n]);
  await initialised;
});

test("a follower that has not applied a key's creation answers that it does not lead", async () => {
  const { cluster, leader, follower, propose } = await start();
  await using _ = cluster;
  const reconnect = cluster.cutLink(leader, follower);
  await cluster.node(leader).oracle.initSeq("a\r", 5n);
  const outcome = propose(follower, "a\r");
  reconnect();
  expect(await outcome).toMatchObject({ type: "not-applied", reason: "not-leader" });
});

test("a log of inputs that has created such keys is replayed", async () => {
  await using cluster = await startOnInputs({ machines: { box } });
  for (const key of ["a/undefined", "a\r", "a"]) await cluster.inputs.call("box", "take", key);
  await cluster.inputs.check("box");
  await deployAll(cluster, { box });
  for (const key of ["a/undefined", "a\r", "a"]) {
    expect(await cluster.node(1).machines.box.take(key)).toBe(2n);
  }
});

test("checkMachine accepts generated strings in keys, but finds a missing value", async () => {
  const check = (names: fc.Arbitrary<string | undefined>) => {
    const take = names.map((name) => `tickets/${name}`);
    return checkMachine(box, { commands: { take }, seed: 1, runs: 20 });
  };
  await check(fc.oneof(fc.string(), fc.constantFrom(" ", "a\n")));
  await expect(check(fc.constantFrom("a", undefined))).rejects.toThrow("missing or unconverted");
});
