/** A revert decides by the history of each row. */
import { expect, test } from "vitest";
import { digestRow, encodeRepair } from "../../../../src/machine/built-ins/repair.ts";
import { encodeStored } from "../../../../src/machine/encoding/values.ts";
import { parseCursor } from "../../../../src/machine/feed.ts";
import { startBank } from "../../../support/bank.ts";

const CONFLICTS = { refusal: { code: "conflicts" } };
const LARGER_THAN_THE_FEED = "x".repeat(30_000);

test.each([
  ["its earlier value", [{ x: 100 }]],
  ["another value and back", [{ x: 80 }, { x: 90 }]],
  ["the same value", [{ x: 90 }]],
  ["the same value, with another row", [{ x: 90, z: 1 }]],
])("a row that was set to %s is a conflict until that is reverted", async (_, writes) => {
  await using run = await startBank({ nodes: 1 });
  const node = run.cluster.node(1);
  await run.set({ x: 100, y: 100 });
  const mistake = await run.set({ x: 90, y: 110 });
  const later: string[] = [];
  for (const balances of writes) later.unshift(await run.set(balances));
  await node.machines.a.note([0, LARGER_THAN_THE_FEED]);
  for (const cursor of later) {
    await expect(node.revert("a", mistake)).rejects.toMatchObject(CONFLICTS);
    await node.revert("a", cursor);
  }
  expect(await node.revert("a", mistake)).toMatchObject({ restored: 2, conflictCount: 0 });
  expect(await run.readBalances()).toEqual({ x: 100, y: 100 });
});

test("a repeat changes nothing, even if the mistaken value has returned", async () => {
  await using run = await startBank();
  await run.set({ x: 100 });
  const mistake = await run.set({ x: 90 });
  await run.cluster.node(1).revert("a", mistake, { reason: "booked twice" });
  expect(await run.readChange(mistake, 3)).toMatchObject({
    command: "#revert",
    reverts: mistake,
    reason: "booked twice",
  });
  const genuine = await run.set({ x: 90 });
  expect(await run.cluster.node(2).revert("a", mistake)).toMatchObject({
    restored: 0,
    alreadyRestored: 1,
  });
  expect(await run.findCursor()).toBe(genuine);
});

test("a revert can be reverted, but one of its batches only with skipConflicts", async () => {
  await using run = await startBank({ nodes: 1 });
  const node = run.cluster.node(1);
  const fill = (accounts: number, cents: number) =>
    Object.fromEntries(Array.from({ length: accounts }, (_, at) => [`account ${at}`, cents]));
  await run.set(fill(600, 100));
  await node.revert("a", await run.set(fill(2, 90)));
  expect(await node.revert("a", await run.findCursor())).toMatchObject({ restored: 2 });

  await node.revert("a", await run.set(fill(600, 80)));
  const before = await run.readBalances();
  const batch = await run.findCursor();
  for (const dryRun of [true, false]) {
    const refused = { refusal: { code: "batch" }, detail: expect.stringContaining("2 batches") };
    await expect(node.revert("a", batch, { dryRun })).rejects.toMatchObject(refused);
  }
  expect(await run.readBalances()).toEqual(before);
  expect(await node.revert("a", batch, { skipConflicts: true })).toMatchObject({ restored: 100 });
});

test("a member that has caught up from the log can revert an earlier command", async () => {
  await using run = await startBank();
  const { cluster } = run;
  const mistake = await run.set({ x: 90 });
  await cluster.pass(1_000);
  cluster.kill(2);
  await cluster.node(1).machines.a.note([0, LARGER_THAN_THE_FEED]);
  await cluster.heal();
  expect(await cluster.node(2).revert("a", mistake)).toMatchObject({ restored: 1 });
});

test("a revert is refused if its archive has a gap after the command", async () => {
  await using run = await startBank();
  const { cluster } = run;
  const mistake = await run.set({ x: 90 });
  await cluster.pass(1_000);
  const volume = run.archives.get(2) ?? expect.fail("no archive");
  volume.capacityBytes = 0;
  await cluster.node(1).machines.a.note([0, LARGER_THAN_THE_FEED]);
  await cluster.until("the archive fails", () => cluster.node(2).status().archive?.problem);
  volume.capacityBytes = Number.POSITIVE_INFINITY;
  await cluster.until("there is a gap", () => cluster.node(2).status().archive?.ranges[1]);
  await expect(cluster.node(2).revert("a", mistake, { skipConflicts: true })).rejects.toMatchObject(
    { refusal: { code: "history" } },
  );
  expect(await cluster.node(3).revert("a", mistake)).toMatchObject({ restored: 1 });
});

test.each(["in the feed", "dropped from the feed", "in the same round", "in a round in flight"])(
  "the leader finds a write of the same value that is %s",
  async (place) => {
    await using run = await startBank({ linkDelayMs: 40 });
    const node = run.cluster.node(await run.cluster.serves());
    const cursor = parseCursor(await run.set({ x: 90 }));
    const undo = {
      table: "accounts",
      key: "x",
      row: undefined,
      expected: digestRow(encodeStored("", 90)),
    };
    const input = encodeRepair({
      version: 1,
      groups: [[undo]],
      reverts: cursor,
      readThrough: cursor,
    });
    const written = node.machines.a.set({ x: 90 });
    if (place === "in the feed") await written;
    if (place === "dropped from the feed") await node.machines.a.note([0, LARGER_THAN_THE_FEED]);
    if (place === "in a round in flight") await run.cluster.pass(20);
    await expect(
      node.parts.application.findMachine("a").callBuiltIn("#revert", input),
    ).rejects.toMatchObject({ refusal: { code: "outdated" } });
  },
);

/** Purges three times the feed's retention, while a consumer needs `handlerMs` for each change. */
async function purgeWithConsumer(run: Awaited<ReturnType<typeof startBank>>, handlerMs: number) {
  const node = run.cluster.node(1);
  for (let key = 0; key < 60; key++) await node.machines.a.note([key, "x".repeat(1_000)]);
  const handled: string[] = [];
  const handle = async ({ cursor }: { cursor: string }) => {
    await run.cluster.pass(handlerMs);
    handled.push(cursor);
  };
  node.consume("a", "mail", handle, { from: "now" });
  await run.cluster.until(
    "the consumer has begun",
    () => node.status().machines[0]?.consumers[0]?.cursor,
  );
  await node.machines.a.purge();
  return { node, handled, cursor: await run.findCursor() };
}

test("a large revert waits for a slow consumer", async () => {
  await using run = await startBank({ nodes: 1 });
  const { node, handled, cursor } = await purgeWithConsumer(run, 2_000);
  expect(await node.revert("a", cursor)).toMatchObject({ restored: 60 });
  const last = await run.findCursor();
  await run.cluster.until("the consumer is current", () => handled.includes(last));
});

test("a conflict after an interrupted revert says that the command is partly undone", async () => {
  await using run = await startBank({ nodes: 1 });
  const { node, cursor } = await purgeWithConsumer(run, 3_600_000);
  await expect(node.revert("a", cursor, { deadlineMs: 5_000 })).rejects.toThrow(/OUTCOME_UNKNOWN/);
  await node.machines.a.note([59, "later"]);
  await expect(node.revert("a", cursor)).rejects.toThrow(/COMMAND_REFUSED.*partly undone/);
});

test("a stuck consumer is named at the deadline, and delays a revert for five minutes", async () => {
  await using run = await startBank({ nodes: 1 });
  const { node, cursor } = await purgeWithConsumer(run, 3_600_000);
  await expect(node.revert("a", cursor, { deadlineMs: 5_000 })).rejects.toThrow(
    /OUTCOME_UNKNOWN.*consumer mail.*partly undone/,
  );
  const reverting = node.revert("a", cursor);
  await run.cluster.pass(1_000);
  await run.cluster.skip(300_000);
  const { restored, alreadyRestored } = await reverting;
  expect(restored + alreadyRestored).toBe(60);
});
