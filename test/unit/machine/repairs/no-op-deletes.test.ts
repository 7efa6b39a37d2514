/** The deletion of a missing row is a conflict for a revert, but no reader of the feed sees it. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { applyCatalog, applyCommand, applyExpiry } from "../../../../src/machine/apply.ts";
import { encodeRepair } from "../../../../src/machine/built-ins/repair.ts";
import { encodeStored } from "../../../../src/machine/encoding/values.ts";
import {
  findHead,
  findOldest,
  findVisibleHead,
  hasCursor,
  itemCodec,
  parseCursor,
  readNewest,
  resolveCursor,
} from "../../../../src/machine/feed.ts";
import { roundCodec } from "../../../../src/machine/round.ts";
import { restoreChunk } from "../../../../src/machine/snapshot.ts";
import { createState, openRows } from "../../../../src/machine/state.ts";
import { FEED_TABLE } from "../../../../src/machine/tables/catalog.ts";
import { decodeWrites, NO_WRITES, WriteSet } from "../../../../src/machine/tables/writes.ts";
import fixture from "../../../fixtures/formats/no-op-deletes.json" with { type: "json" };
import { bank, startBank } from "../../../support/bank.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";
import { copyArchive, restore } from "../../../support/disk/archives.ts";
import { property } from "../../../support/property.ts";

async function startPurged(options: Parameters<typeof startBank>[0]) {
  const run = await startBank(options);
  const node = run.cluster.node(await run.cluster.serves());
  for (const key of [1, 2]) await node.machines.a.note([key, "text"]);
  await node.machines.a.purge();
  return { ...run, node, purge: await run.findCursor() };
}

test.each([{}, { 3: "deleted 2" }])(
  "a later delete with the writes %j is a conflict, also in the archive",
  async (writes) => {
    await using run = await startPurged({ nodes: 1 });
    const { node, purge } = run;
    await node.machines.a.replaceNotes([[2], writes]);
    const refusal = { code: "conflicts", data: { conflicts: [{ key: 2, reason: "changed" }] } };
    await expect(node.revert("a", purge)).rejects.toMatchObject({ refusal });
    await node.machines.a.note([0, "x".repeat(30_000)]);
    expect(await node.revert("a", purge, { skipConflicts: true })).toMatchObject({
      restored: 1,
      conflictCount: 1,
    });
    await run.cluster.pass(2_000);
    const { readTable } = await restore(await copyArchive(run.archives.get(1) ?? expect.fail()));
    expect([...readTable("a", "notes").values()].filter((row) => row === "text")).toHaveLength(1);
  },
);

test.each(["in the feed", "in the same round", "in a round in flight"])(
  "the leader finds a delete that is %s",
  async (place) => {
    await using run = await startPurged({ linkDelayMs: 40 });
    const reverts = parseCursor(run.purge);
    const undo = { table: "notes", key: 2, row: encodeStored("", "text"), expected: "" };
    const input = encodeRepair({ version: 1, groups: [[undo]], reverts, readThrough: reverts });
    const deleted = run.node.machines.a.replaceNotes([[2], {}]);
    if (place === "in the feed") await deleted;
    if (place === "in a round in flight") await run.cluster.pass(20);
    await expect(
      run.node.parts.application.findMachine("a").callBuiltIn("#revert", input),
    ).rejects.toMatchObject({ refusal: { code: "outdated" } });
  },
);

test.each([1, 300])(
  "readers continue after %i no-op deletes, and receive none of them",
  async (count) => {
    await using run = await startPurged({ nodes: 1 });
    const { cluster, node, purge } = run;
    const seen: unknown[] = [];
    const consume = (name: string) =>
      node.consume("a", name, ({ writes }) => seen.push(writes), { from: purge });
    consume("early");
    await cluster.pass(1_000);
    for (let key = 0; key < count; key++) await node.machines.a.replaceNotes([[key], {}]);
    expect(await run.findCursor()).toBe(purge);
    consume("late");
    await cluster.pass(1_000);
    expect(node.status().machines[0]?.consumers).toMatchObject([{ lag: 0 }, { lag: 0 }]);
    await node.machines.a.replaceNotes([[2], { 3: "new" }]);
    await cluster.pass(1_000);
    seen.push((await run.readChange(purge)).writes);
    expect(seen).toEqual(Array(3).fill([{ type: "set", table: "notes", key: 3, row: "new" }]));
  },
);

property(
  "a reader's cursor is lost exactly when a change that it would receive is dropped",
  fc.property(
    fc.array(fc.constantFrom("visible", "silent", "silent", "expire"), { size: "medium" }),
    (steps) => {
      const state = createState();
      applyCatalog(state, { indexes: [], feed: { seed: 7, retentionBytes: 400 } });
      const rows = openRows(state, FEED_TABLE);
      const deletes = new WriteSet(() => 0);
      deletes.write("t", 1);
      const visible = [findHead(rows)];
      const call = {
        command: "c",
        timestamp: 1n,
        nowMs: 1,
        numbers: [],
        noOpDeletes: deletes.encode(),
      };
      for (const step of steps) {
        const writes = step === "silent" ? NO_WRITES : deletes.encode();
        if (step === "expire") applyExpiry(state, findHead(rows));
        else applyCommand(state, { ...call, writes });
        if (step === "visible") visible.push(findHead(rows));
        expect(findVisibleHead(rows)).toEqual(visible.at(-1));
        expect(readNewest(rows) === undefined).toBe(step === "expire");
      }
      for (const [at, cursor] of visible.entries()) {
        const isKept = (visible[at + 1]?.position ?? Infinity) > findOldest(rows).position;
        expect(hasCursor(rows, resolveCursor(rows, cursor))).toBe(isKept);
        expect(hasCursor(rows, resolveCursor(rows, { ...cursor, hash: cursor.hash + 1 }))).toBe(
          false,
        );
      }
    },
  ),
);

test("the format is written only if it is needed, even while a member is down", async () => {
  await using run = await startBank();
  const { cluster } = run;
  async function isWrittenAfter(writes: Record<number, string>, key: number): Promise<boolean> {
    await cluster.node(1).machines.a.replaceNotes([[key], writes]);
    const { state } = cluster.node(1).parts.application.findMachine("a").machine;
    const item = readNewest(openRows(state, FEED_TABLE)) ?? expect.fail("the feed has no item");
    return Object(itemCodec.decode(item)).noOpDeletes !== undefined;
  }
  expect(await isWrittenAfter({ 1: "set again" }, 1)).toBe(false);
  cluster.kill(3);
  for (const id of [1, 2]) await cluster.deploy(id, { a: bank, b: bank });
  expect(await isWrittenAfter({}, 2)).toBe(true);
});

test("the frozen round, items and snapshot chunks are read, and written identically", () => {
  const round = roundCodec.decode(fromHex(fixture.round));
  expect(toHex(roundCodec.encode(round))).toBe(fixture.round);
  const state = createState();
  applyCatalog(state, { indexes: [], feed: { seed: 7, retentionBytes: 400 } });
  for (const [at, hex] of [fixture.item, fixture.silentItem].entries()) {
    const call = round.batches[0]?.calls[at] ?? expect.fail("no call");
    expect([...decodeWrites(call.noOpDeletes ?? NO_WRITES)]).toEqual([{ table: "t", key: 1 }]);
    expect(toHex(itemCodec.encode({ type: "command", ...call }))).toBe(hex);
    expect(toHex(itemCodec.encode(itemCodec.decode(fromHex(hex))))).toBe(hex);
    applyCommand(state, call);
  }
  applyExpiry(state, findHead(openRows(state, FEED_TABLE)));
  expect(openRows(state, FEED_TABLE).get(2)).toBe(fixture.firstRow);
  const restored = createState();
  restoreChunk(restored, fromHex(fixture.chunk));
  expect(restored.tables.size, "the chunk has no state").toBe(0);
});
