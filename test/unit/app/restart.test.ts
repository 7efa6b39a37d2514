/** The snapshots that limit how much a start replays. */
import { expect, test } from "vitest";
import { type AppNode, defineMachine, table } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import type { StateMachine } from "../../../src/log.ts";
import { TestCluster } from "../../../src/testing/index.ts";

const storing = (value: string) =>
  defineMachine({
    state: { rows: table<number, { value: string }>() },
    commands: {
      fill({ rows }, count: number) {
        for (let key = 0; key < count; key++) rows.set(key, { value });
      },
    },
  });
const store = storing("old");
/** The thresholds are 4,000 units of work while a node runs, and 100 when it closes. */
const core = { snapshotEntries: 1_000 };
const alone = { machines: { store }, core, nodes: 1, seed: 1 };

const snapshotSlot = (node: Pick<AppNode, "status">) => node.status().snapshot?.slot ?? 0;

/** Returns the slot of each command. */
async function fill(node: AppNode<{ store: typeof store }>, commands: number, rows: number) {
  const slots: number[] = [];
  while (slots.length < commands) {
    await node.machines.store.fill(rows);
    slots.push(node.status().appliedThrough ?? 0);
  }
  return slots;
}

test("a crash leaves a bounded replay, however few entries hold the writes", async () => {
  await using cluster = await TestCluster.start(alone);
  const slots: number[] = [];
  // No single process applies enough new commands to reach the threshold.
  for (let crashes = 0; crashes < 5; crashes++) {
    slots.push(...(await fill(cluster.node(1), 5, 500)));
    await cluster.pass(2_000);
    const replayed = slots.filter((slot) => slot > snapshotSlot(cluster.node(1)));
    expect(replayed.length * 500).toBeLessThan(4_000);
    await cluster.deploy(1, { store });
  }
  expect(await cluster.node(1).read(({ store }) => store.rows.size)).toBe(500);
});

test("a stop saves the work of building an index, although no command has run", async () => {
  await using cluster = await TestCluster.start(alone);
  await fill(cluster.node(1), 1, 1_000);
  const { slot } = await cluster.node(1).log.snapshot({ deadlineMs: 5_000 });
  const rows = table<number, { value: string }>().indexed({ byValue: ["value"] });
  const indexed = { store: defineMachine({ state: { rows }, commands: { fill() {} } }) };
  const building = await cluster.deploy(1, indexed);
  await cluster.pass(5_000);
  await building.close();
  const node = await cluster.deploy(1, indexed);
  await node.read(() => undefined);
  expect(snapshotSlot(node)).toBeGreaterThan(slot);
});

test("a large state is not rewritten until a replay would cost twice as much", async () => {
  await using cluster = await TestCluster.start(alone);
  const node = cluster.node(1);
  await fill(node, 1, 5_000);
  const { slot } = await node.log.snapshot({ deadlineMs: 5_000 });
  await fill(node, 9, 1_000);
  await cluster.pass(2_000);
  expect(snapshotSlot(node)).toBe(slot);
  await fill(node, 3, 1_000);
  await cluster.pass(2_000);
  expect(snapshotSlot(node)).toBeGreaterThan(slot);
});

test("a high snapshotEntries postpones both kinds of snapshot", async () => {
  await using cluster = await TestCluster.start({ ...alone, core: { snapshotEntries: 1e6 } });
  await fill(cluster.node(1), 10, 500);
  await cluster.node(1).close();
  const node = await cluster.deploy(1, { store });
  await node.read(() => undefined);
  expect(snapshotSlot(node)).toBe(0);
});

test.each([
  { nodes: 1, rows: 500, replayed: 0 },
  { nodes: 3, rows: 500, replayed: 0 },
  { nodes: 1, rows: 1, replayed: 3 },
])(
  "after close(), one of $nodes nodes replays $replayed of 3 commands of $rows rows",
  async ({ nodes, rows, replayed }) => {
    await using cluster = await TestCluster.start({ ...alone, nodes });
    const id = await cluster.serves();
    const slots = await fill(cluster.node(id), 3, rows);
    await cluster.node(id).close();
    const node = await cluster.deploy(id, { store });
    expect(await node.read(({ store }) => store.rows.size)).toBe(rows);
    expect(slots.filter((slot) => slot > snapshotSlot(node))).toHaveLength(replayed);
  },
);

/** A machine without state, whose snapshot never ends. */
function createStuck(): StateMachine {
  const ignore = () => undefined;
  return {
    apply: () => new Uint8Array(),
    capture: () => ({
      async *chunks() {
        yield await new Promise<Uint8Array>(ignore);
      },
      release: ignore,
    }),
    stage: () => ({
      write: ignore,
      finish: () => ({ install: ignore, discard: ignore }),
      discard: ignore,
    }),
  };
}

test.each(["deadline", "kill"])(
  "a snapshot follows the handover, and loses nothing if a %s ends it",
  async (end) => {
    const events: unknown[] = [];
    const info = ({ event }: { event?: unknown }) => void events.push(event);
    const machines = () => ({ store, stuck: createStuck() });
    const logger = { ...silentLogger, info };
    await using cluster = await TestCluster.start({ machines, core, logger, seed: 1 });
    const id = await cluster.serves();
    const node = cluster.node(id);
    await node.machines.stuck.propose(new Uint8Array(1));
    await node.machines.store.fill(500);
    const beganAt = cluster.now;
    const closed = node.close();
    await cluster.until("it takes a snapshot", () => node.status().work.length > 0);
    expect(node.status().role).toBe("follower");
    if (end === "deadline") {
      // Leadership that returns in the meantime is handed over again.
      await cluster.node(await cluster.serves()).log.transferLeadership({ to: node.log.node });
      await closed;
      expect(cluster.now - beganAt).toBeLessThan(15_000);
      const steps = events.filter((event) => /^(handover|close-)/.test(String(event)));
      expect(steps).toEqual(["handover", "close-snapshot-failed", "handover"]);
    }
    const restarted = await cluster.deploy(id, machines);
    expect(await restarted.read(({ store }) => store.rows.size)).toBe(500);
    expect(cluster.faults).toEqual([]);
  },
);
