/** The caller of a change, and the format that stores it. */
import { expect, test } from "vitest";
import { FORMATS } from "../../../../src/lib/base/member-formats.ts";
import { itemCodec } from "../../../../src/machine/feed.ts";
import { roundCodec } from "../../../../src/machine/round.ts";
import { encodeState, restoreChunk } from "../../../../src/machine/snapshot.ts";
import { createState } from "../../../../src/machine/state.ts";
import fixture from "../../../fixtures/formats/audit.json" with { type: "json" };
import { bank, startBank } from "../../../support/bank.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";

const MACHINES = { a: bank, b: bank };
const NEW_ROW = [{ table: "accounts", key: "new", create: true, row: 1 }] as const;

async function callAsAlice(run: Awaited<ReturnType<typeof startBank>>) {
  const after = await run.findCursor();
  await run.cluster.connect({ user: "alice" }).machines.a.set({ x: 1 });
  return run.readChange(after, 2);
}

test("a change has its authenticated caller, and a call on a node has none", async () => {
  await using run = await startBank();
  const { cursor, user } = await callAsAlice(run);
  expect(user).toBe("alice");
  await run.set({ x: 2 });
  expect(await run.readChange(cursor)).not.toHaveProperty("user");
});

test("the format is not written while a member cannot read it, also after a rollback", async () => {
  let isOld = false;
  await using run = await startBank({
    eraseWithinDays: 0.001,
    formats: (id) => FORMATS.filter((format) => !isOld || id !== 3 || format < 9),
  });
  const { cluster } = run;
  isOld = true;
  await cluster.deploy(3, MACHINES);
  await cluster.pass(3_000);
  const change = await callAsAlice(run);
  expect(change).not.toHaveProperty("user");
  await expect(cluster.node(1).correct("a", NEW_ROW)).rejects.toThrow(/NOT_ACTIVE.*node 3/);
  await expect(cluster.node(1).revert("a", change.cursor)).rejects.toThrow(/NOT_ACTIVE.*node 3/);
  await cluster.until("erasure waits", () =>
    /overdue.*node 3/.test(cluster.node(1).status().problems.join()),
  );
  const { state } = cluster.node(1).parts.application.findMachine("a").machine;
  for (const chunk of encodeState(state)) expect(chunk[1]).toBeLessThan(4);
  isOld = false;
  await cluster.deploy(3, MACHINES);
  await cluster.pass(3_000);
  expect((await callAsAlice(run)).user).toBe("alice");
});

test("a correction works while a member is down, even if the others have restarted since", async () => {
  await using run = await startBank();
  const { cluster } = run;
  cluster.kill(3);
  for (const id of [1, 2]) await cluster.deploy(id, MACHINES);
  await cluster.node(1).correct("a", NEW_ROW);
  expect(await run.readBalances()).toEqual({ new: 1 });
});

test("the frozen round, item and snapshot chunk are read, and written identically", () => {
  const attribution = { user: "alice", reason: "é", reverts: { position: 7, hash: 8 } };
  const round = roundCodec.decode(fromHex(fixture.round));
  expect(round).toMatchObject({
    batches: [{ calls: [attribution] }],
    expiredThrough: { position: 5, hash: 6 },
  });
  expect(toHex(roundCodec.encode(round))).toBe(fixture.round);
  const item = itemCodec.decode(fromHex(fixture.item));
  expect(item).toMatchObject(attribution);
  expect(toHex(itemCodec.encode(item))).toBe(fixture.item);
  const state = createState();
  restoreChunk(state, fromHex(fixture.chunk));
  expect([...encodeState(state)].map(toHex)).toContain(fixture.chunk);
  expect(Object.values(fixture).map((hex) => fromHex(hex)[1])).toEqual([4, 2, 4]);
});
