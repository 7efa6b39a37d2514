/** A restore keeps the changes that a consumer has not handled. */
import { expect, test } from "vitest";
import { HeldChanges } from "../../../../src/app/archive/reading/held-changes.ts";
import { applyCatalog, applyCommand } from "../../../../src/machine/apply.ts";
import { listBacklogs } from "../../../../src/machine/backlog.ts";
import { listConsumers, restoreConsumer } from "../../../../src/machine/built-ins/cursors.ts";
import { findHead, formatCursor } from "../../../../src/machine/feed.ts";
import { createState, openRows } from "../../../../src/machine/state.ts";
import { FEED_TABLE } from "../../../../src/machine/tables/catalog.ts";
import { NO_WRITES } from "../../../../src/machine/tables/writes.ts";
import { restore } from "../../../support/disk/archives.ts";
import { feed, machines, plain, start } from "../../../support/disk/archiving-cluster.ts";

const { retentionBytes } = feed;

test.each(["a base", "a backup file"])("a restore from %s keeps a backlog", async (source) => {
  await using run = await start();
  await run.put("a", 0);
  const consumer = run.cluster.node(1).consume("a", "email", () => undefined, { from: "now" });
  await run.cluster.pass(1_000);
  await consumer.close();
  const openBackup = await run.backUp();
  for (const key of [1, 2, 3, 4]) await run.put("a", key, 0.6 * retentionBytes);
  await run.cluster.pass(3_000);
  const backup = source === "a base" ? undefined : openBackup();
  const { states } = await restore(run.disk, undefined, backup);
  const [backlog] = listBacklogs(states.get("a")?.tables ?? new Map());
  expect(backlog).toMatchObject({ name: "email", isHeld: true });
  expect(backlog?.bytes).toBeGreaterThan(2.4 * retentionBytes);
});

test("a consumer with rebuild does not hold the feed in or after a restore", async () => {
  await using run = await start();
  await run.put("a", 0);
  const rebuild = () => undefined;
  const consumer = run.cluster.node(1).consume("a", "copy", () => undefined, { rebuild });
  await run.cluster.pass(1_000);
  await consumer.close();
  // A new machine causes a new base, which has the consumer's row.
  await run.cluster.deploy(1, { ...machines, c: plain });
  await run.cluster.pass(3_000);
  const openBackup = await run.backUp();
  await run.put("a", 1);
  const { states } = await restore(run.disk);
  expect(listConsumers(states.get("a")?.tables ?? new Map()).get("copy")?.canRebuild).toBe(true);

  for (const key of [2, 3, 4]) await run.put("a", key, 0.6 * retentionBytes);
  const later = await restore(run.disk, undefined, openBackup());
  expect(later.states.get("a")?.catalog.feed?.retentionBytes).toBe(retentionBytes);
});

test("the cursor of an old backup file holds only up to a limit, and its loss is reported", () => {
  const state = createState();
  applyCatalog(state, { indexes: [], feed: { seed: 1, retentionBytes: 1_000 } });
  const findEnd = () => findHead(openRows(state, FEED_TABLE));
  restoreConsumer(state, "email", formatCursor(findEnd()));
  const held = new HeldChanges(state, undefined, 5_000);
  const numbers = [{ key: "x".repeat(100), start: 1n, count: 1 }];
  const item = { command: "put", timestamp: 1n, nowMs: 1, numbers, writes: NO_WRITES };
  const replay = (count: number) => {
    for (let done = 0; done < count; done++) {
      held.makeRoom({ type: "command", ...item }, findEnd().position + 1);
      applyCommand(state, item);
    }
    const warnings = new Set<string>();
    held.reportLost("a", { lines: [], warnings });
    return [...warnings];
  };
  expect(replay(20)).toEqual([]);
  expect(replay(20)).toEqual([expect.stringMatching(/consumer email .*5000 bytes/)]);
  expect(state.catalog.feed?.retentionBytes).toBeLessThanOrEqual(5_000);
});
