/** A feed that declares no retention. */
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { countTo, Pods } from "./embedded/pods.ts";

const ROW = "x".repeat(1_000);
const define = (feed: unknown) =>
  defineMachine({
    state: { rows: table<number, string>() },
    commands: { put: ({ rows }, id: number) => rows.set(0, id + ROW) },
    feed: feed as object,
  });
const notes = define({});

test("the default feeds of many machines fit into a small state, and keep recent changes", async () => {
  const others = Object.fromEntries(countTo(9).map((id) => [`other-${id}`, notes]));
  const machines = { ...others, notes };
  await using cluster = await TestCluster.start({ machines, nodes: 1, maxStateBytes: 1_600_000 });
  const node = cluster.node(1);
  const { cursor: after } = await node.scan("notes");
  await Promise.all(countTo(5).map((id) => node.machines.notes.put(id)));
  expect((await node.changes("notes", { after }).next()).value.writes[0].row).toBe(1 + ROW);
  expect(node.status().problems).toEqual([]);

  await Promise.all(countTo(20).map((id) => node.machines.notes.put(id)));
  const lost = node.changes("notes", { after }).next();
  await expect(lost).rejects.toMatchObject({ code: "TSO_CURSOR_LOST" });
});

test("an embedded machine's default feed keeps its changes for a later consumer", async () => {
  using pods = new Pods();
  const { machines, consume } = await pods.start({ notes });
  await Promise.all(countTo(200).map((id) => machines.notes.put(id)));
  let received = 0;
  consume("notes", "count", () => received++, { from: "start" });
  await pods.pass(2_000);
  expect(received).toBe(200);
});

test.each([true, null, 16_000_000, [], { retentionBytes: 0 }, { retentionBytes: null }])(
  "the feed %j is refused",
  (feed) => {
    expect(() => define(feed)).toThrow(expect.objectContaining({ code: "TSO_INVALID_OPTION" }));
  },
);
