/** Every node reports a rebuild, its lag and what to do about it. */
import { expect, test } from "vitest";
import { describeMachine } from "../../../src/server/rpc/machine-diagnosis.ts";
import { hosted, type Node, problemsOf, sell, start, statusOf } from "../../support/consumers.ts";

const LARGE = "x".repeat(10_000);

/** Starts a consumer whose rebuilds last until the test calls their entry in `attempts`. */
function copy(node: Node, handler: () => unknown = () => undefined) {
  const attempts: (() => void)[] = [];
  const rebuild = () => new Promise<void>((resolve) => attempts.push(resolve));
  return { attempts, consumer: node.consume("till", "copy", handler, { rebuild }) };
}

test("a first rebuild has an age and a lag, and one that is outrun asks for retention", async () => {
  const warnings: string[] = [];
  await using cluster = await start(3, warnings);
  const observer = cluster.node(2);
  const { attempts } = copy(cluster.node(1));
  await cluster.until("it rebuilds", () => attempts.length === 1);
  await cluster.pass(2_000);
  expect(statusOf(observer)).toMatchObject({ cursor: undefined, lag: 0, isLost: false });
  expect(statusOf(observer)?.lagMs).toBeGreaterThan(1_900);
  expect(problemsOf(observer)).toBe("");

  await sell(observer, 4, LARGE);
  expect(describeMachine(hosted(observer).status())).toMatch(/rebuilding for 2 s.* 4 behind$/);
  expect(problemsOf(observer)).toMatch(/rebuilding .* 6\d %.*retentionBytes/);
  await sell(observer, 4, LARGE);
  expect(statusOf(observer)).toMatchObject({ lag: 8, retentionUsed: 1, isLost: true });
  expect(problemsOf(observer)).toMatch(/rebuilding .*retentionBytes/);

  await cluster.until("its own node has dropped them too", () => statusOf(cluster.node(1))?.isLost);
  attempts[0]?.();
  await cluster.pass(1_000);
  expect(warnings).toEqual([expect.stringMatching(/^consumer-failed: .*retentionBytes/)]);
  expect(statusOf(observer)?.rebuildMs).toBeGreaterThan(2_900);
  expect(problemsOf(observer)).toMatch(/rebuilding .*retentionBytes/);
  expect(problemsOf(observer)).not.toContain("acceptLoss");

  attempts[1]?.();
  await cluster.pass(1_000);
  expect(statusOf(observer)).toMatchObject({ lag: 0, lagMs: 0, error: undefined });
  expect(statusOf(observer)?.rebuildMs).toBeUndefined();
});

test("a lost cursor that a rebuild repairs is logged, but is neither lost nor failing", async () => {
  const warnings: string[] = [];
  await using cluster = await start(1, warnings);
  const node = cluster.node(1);
  const { attempts } = copy(node, () => cluster.pass(1_000));
  await cluster.until("it rebuilds", () => attempts.length === 1);
  attempts[0]?.();
  await sell(node, 1);
  await cluster.pass(500);
  await sell(node, 8, LARGE);
  expect(problemsOf(node)).toContain("must rebuild");
  expect(problemsOf(node)).not.toContain("acceptLoss");
  await cluster.pass(1_500);
  expect(warnings).toEqual([expect.stringMatching(/^consumer-rebuilding: .*retentionBytes/)]);
  expect(statusOf(node)).toMatchObject({ lag: 8, retentionUsed: 0, isLost: false });
  expect(statusOf(node)?.rebuildMs).toBeGreaterThan(0);
  expect(problemsOf(node)).toBe("");
});

test("a rebuild keeps its age when it is taken over, and ends if the option is removed", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  const first = copy(node);
  await cluster.until("it rebuilds", () => first.attempts.length === 1);
  await first.consumer.close();
  const second = copy(node);
  await cluster.pass(1_000);
  expect(statusOf(node)?.rebuildMs).toBeGreaterThan(4_900);
  second.attempts[0]?.();
  await cluster.pass(500);
  await sell(node, 1, "x".repeat(70_000));
  await cluster.until("it rebuilds again", () => second.attempts.length === 2);
  await second.consumer.close();
  node.consume("till", "copy", () => undefined, { from: "now" });
  await cluster.pass(1_000);
  expect(statusOf(node)?.rebuildMs).toBeUndefined();
});
