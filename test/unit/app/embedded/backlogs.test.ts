/** A stored cursor holds the feed on a host's log too. */
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { countTo, ledger, Pods } from "./pods.ts";

const MIB = 1024 * 1024;
const notes = defineMachine({
  state: { rows: table<number, string>() },
  feed: { retentionBytes: 20_000 },
  commands: {
    put({ rows }, mib: number) {
      rows.set(0, "");
      for (const key of countTo(8 * mib)) rows.set(key, "x".repeat(MIB / 8));
    },
  },
});

test("a stalled consumer is reported, stops commands at 64 MiB, and can still call them", async () => {
  using pods = new Pods();
  const leader = await pods.start({ notes });
  const { put } = leader.machines.notes;
  let isDown = true;
  let handled = 0;
  const publish = async ({ writes }: { writes: readonly object[] }) => {
    while (isDown) await pods.pass(100);
    if (writes.length === 1) return;
    await put(0);
    handled += 1;
  };
  leader.consume("notes", "publisher", publish, { from: "start" });
  await pods.pass(1_000);
  await put(31);
  expect(leader.listProblems()).toEqual([]);
  await put(2);
  expect(leader.listProblems().join()).toMatch(/publisher .* 51 % of the feed's limit/);
  await put(31);
  await expect(put(0)).rejects.toMatchObject({
    code: "TSO_OVERLOADED",
    message: expect.stringMatching(/consumer publisher .*tables remove-consumer \w+ publisher/),
  });
  isDown = false;
  await pods.pass(5_000);
  expect(handled).toBe(3);
  await put(0);
});

test("an abandoned consumer is reported, and only then can another node remove it", async () => {
  using pods = new Pods();
  const leader = await pods.start({ ledger });
  const follower = await pods.start({ ledger });
  const published: unknown[] = [];
  const consumer = leader.consume(
    "ledger",
    "publisher",
    ({ writes }) => published.push(writes[0]?.key),
    { from: "start" },
  );
  await leader.machines.ledger.issue("a");
  await pods.pass(1_000);
  for (const { removeConsumer } of [leader, follower]) {
    await expect(removeConsumer("ledger", "publisher")).rejects.toMatchObject({
      code: "TSO_LEASE_HELD",
    });
  }
  await leader.machines.ledger.issue("b");
  await pods.pass(2_000);
  expect(published).toEqual(countTo(2));

  await consumer.close();
  await leader.machines.ledger.issue("c");
  await pods.pass(301_000);
  expect(follower.listProblems().join()).toMatch(/consumer publisher .*removeConsumer/);
  expect(await follower.removeConsumer("ledger", "publisher")).toBe(true);
  expect(await follower.removeConsumer("ledger", "publisher")).toBe(false);
  expect(follower.listProblems()).toEqual([]);
});
