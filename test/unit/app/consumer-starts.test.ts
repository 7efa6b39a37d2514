/** A consumer with `from: "now"` keeps its starting point, or reports it. */
import { expect, test } from "vitest";
import { CURSOR_COMMAND } from "../../../src/machine/built-ins/cursors.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { hosted, problemsOf, record, sell, start, statusOf } from "../../support/consumers.ts";
import { till } from "../../support/till.ts";

test("a node that is killed as soon as a command has returned still delivers it", async () => {
  await using cluster = await start();
  await sell(cluster.node(1), 1);
  record(cluster.node(1), { from: "now" });
  await sell(cluster.node(1), 1);
  cluster.kill(1);
  const { seen } = record(await cluster.deploy(1, { till }), { from: "now" });
  await cluster.pass(12_000);
  expect(seen).toEqual([2]);
});

test("closing stores the starting point, even alongside a consumer that closes sooner", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  record(node, { from: "start" }, "audit");
  await sell(node, 1);
  await cluster.pass(1_000);
  record(node, { from: "now" });
  await Promise.all([sell(node, 1), node.close()]);
  const { seen } = record(await cluster.deploy(1, { till }), { from: "now" });
  await cluster.pass(1_000);
  expect(seen).toEqual([2]);
});

test("a starting point that cannot be stored is reported, and does not hold commands", async () => {
  const warnings: string[] = [];
  await using cluster = await start(1, warnings);
  const node = cluster.node(1);
  const old = record(node, { from: "start" }, "old");
  await sell(node, 1);
  await cluster.pass(1_000);
  await old.consumer.close();
  const from = statusOf(node)?.cursor;
  const { consumer } = record(node, { from: "now" });
  expect(await Promise.race([sell(node, 1), cluster.pass(200)])).toEqual([2n]);
  expect(await Promise.race([sell(node, 1), cluster.pass(200)])).toEqual([3n]);
  expect(problemsOf(node)).toContain(`from: "${from}"`);
  await consumer.close();
  expect(warnings).toEqual([expect.stringMatching(`^consumer-not-stored: .*from: "${from}"`)]);
  const { seen } = record(node, { from, alongside: ["old"] });
  await cluster.pass(1_000);
  expect(seen).toEqual([2, 3]);
});

test("a node reports the changes that the later starting point of another node skips", async () => {
  const warnings: string[] = [];
  await using cluster = await start(3, warnings);
  record(cluster.node(3), { from: "start" }, "old");
  await sell(cluster.node(1), 1);
  await cluster.pass(1_000);
  record(cluster.node(1), { from: "now" });
  await sell(cluster.node(2), 2);
  record(cluster.node(2), { from: "now", alongside: ["old"] });
  await sell(cluster.node(2), 1);
  await cluster.pass(1_500);
  expect(warnings).toEqual([expect.stringMatching(/^consumer-skipped: .* 0+1-\w+ to 0+3-/)]);
});

test("storing a starting point leaves an existing cursor and its owner alone", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  await sell(node, 1);
  const call = (input: object) =>
    hosted(node).callBuiltIn(CURSOR_COMMAND, encodeValue("input", { name: "a", ...input }));
  const owned = await call({ type: "claim", initial: "first" });
  expect(await call({ type: "create", initial: "second" })).toEqual(owned);
});
