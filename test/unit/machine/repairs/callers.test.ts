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

test("a member that is too old delays no caller or correction, and catches up once upgraded", async () => {
  let isOld = false;
  await using run = await startBank({
    formats: (id) => FORMATS.filter((format) => !isOld || id !== 3 || format < 12),
  });
  const { cluster } = run;
  const revisionOf = (id: number) =>
    cluster.node(id).parts.application.findMachine("a").machine.state.revision;
  isOld = true;
  cluster.kill(3);
  cluster.restart(3);
  await cluster.until("it is refused", () =>
    cluster
      .node(1)
      .status()
      .peers.some(({ problem }) => problem?.includes("0.12.0")),
  );
  expect((await callAsAlice(run)).user).toBe("alice");
  await cluster.node(1).correct("a", NEW_ROW);
  isOld = false;
  await cluster.deploy(3, MACHINES);
  await cluster.until("it catches up", () => revisionOf(3) === revisionOf(1));
});

test("a correction works while a member is down, even if the others have restarted since", async () => {
  await using run = await startBank();
  const { cluster } = run;
  cluster.kill(3);
  for (const id of [1, 2]) await cluster.deploy(id, MACHINES);
  await cluster.node(1).correct("a", NEW_ROW);
  expect(await run.readBalances()).toEqual({ new: 1 });
});

test("the frozen round and item are written identically, and the frozen snapshot chunk is read", () => {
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
  expect([...encodeState(state)], "the chunk has no state").toEqual([
    ...encodeState(createState()),
  ]);
  expect(Object.values(fixture).map((hex) => fromHex(hex)[1])).toEqual([4, 2, 4]);
});
