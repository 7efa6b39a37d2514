/** Releases that add a feed, or change its retention. */
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { countTo, LEDGER, ledger, Pods } from "./pods.ts";

const ROW_BYTES = 2_000;
const SHORT_BYTES = 20_000;
/** The changes that are about five times as large as the short feed. */
const CHANGES = 50;
/** A time within which a leader notices that a consumer has caught up. */
const SHRINK_MS = 35_000;

/** Every change rewrites one row, so the feed is most of the state. */
function define(retentionBytes: number) {
  const notes = defineMachine({
    state: { rows: table<number, { id: number; text: string }>() },
    feed: { retentionBytes },
    commands: { put: ({ rows }, id: number) => rows.set(1, { id, text: "x".repeat(ROW_BYTES) }) },
  });
  return { notes };
}

const LONG = define(64_000_000_000);
const SHORT = define(SHORT_BYTES);

test("a release with a lower retention shortens the feed", async () => {
  using pods = new Pods();
  const { machines, consume } = await pods.start(LONG);
  consume("notes", "publisher", () => undefined, { from: "start" });
  await Promise.all(countTo(CHANGES).map((id) => machines.notes.put(id)));
  await pods.pass(3_000);
  const { log } = await pods.start(SHORT);
  expect((await log.backup()).length).toBeGreaterThan(CHANGES * ROW_BYTES);
  await log.lead();
  await pods.pass(1_000);
  expect((await log.backup()).length).toBeLessThan(2 * SHORT_BYTES);
  expect(pods.events).toEqual([]);
});

test.each([
  ["registers", true],
  ["has not yet registered", false],
])("a rollback keeps the changes of a lagging consumer that it %s", async (_, isRegistered) => {
  using pods = new Pods();
  const published: unknown[] = [];
  let isDown = true;
  const publish = ({ writes: [write] }: { writes: readonly object[] }) => {
    if (isDown) throw new Error("the receiver is down");
    published.push(write);
  };
  const newer = await pods.start(LONG);
  newer.consume("notes", "publisher", publish, { from: "start" });
  await pods.pass(1_000);
  await Promise.all(countTo(CHANGES).map((id) => newer.machines.notes.put(id)));

  const older = await pods.start(SHORT);
  const register = () => older.consume("notes", "publisher", publish, { from: "start" });
  if (isRegistered) register();
  await newer.close();
  await pods.pass(SHRINK_MS);
  if (!isRegistered) register();
  isDown = false;
  await pods.pass(2 * SHRINK_MS);
  expect(published).toMatchObject(countTo(CHANGES).map((id) => ({ row: { id } })));
  expect((await older.log.backup()).length).toBeLessThan(2 * SHORT_BYTES);
});

test("a rollback keeps the changes that follow the start of an unfinished rebuild", async () => {
  using pods = new Pods();
  const newer = await pods.start(LONG);
  await newer.machines.notes.put(0);
  newer.consume("notes", "copy", () => undefined, {
    async rebuild(scan) {
      for await (const _ of scan.entries("rows")) throw new Error("the receiver is down");
    },
  });
  await pods.pass(3_000);
  await Promise.all(countTo(CHANGES).map((id) => newer.machines.notes.put(id)));
  const { log } = await pods.start(SHORT);
  await log.lead();
  await pods.pass(1_000);
  expect((await log.backup()).length).toBeGreaterThan(CHANGES * ROW_BYTES);
});

test("a consumer misses nothing if its feed was deployed one release earlier", async () => {
  using pods = new Pods();
  const withoutFeed = await pods.start({ ledger: defineMachine({ ...LEDGER, feed: undefined }) });
  await withoutFeed.machines.ledger.issue("before the feed");
  const withFeed = await pods.start({ ledger });
  await withoutFeed.close();
  await withFeed.machines.ledger.issue("before the consumer");

  // The release without the consumer still leads while the next one takes calls.
  const { machines, consume } = await pods.start({ ledger });
  const published: unknown[] = [];
  consume("ledger", "publisher", ({ writes }) => published.push(writes[0]?.key), { from: "now" });
  const numbers = await Promise.all(countTo(20).map(() => machines.ledger.issue("a")));
  expect(withFeed.log.status().role).toBe("leader");
  await withFeed.close();
  numbers.push(await machines.ledger.issue("after the rollout"));
  await pods.pass(2_000);
  expect(published).toEqual(numbers);
});
