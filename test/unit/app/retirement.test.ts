/** Retired machines, and the recipes of the upgrade guide on three nodes with traffic. */

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import {
  type AppNode,
  defineMachine,
  restoreBackup,
  startNode,
  type Transaction,
  table,
} from "../../../src/app/index.ts";
import { type Machines, resolveOptions } from "../../../src/app/node/options.ts";
import { RetiredMachine } from "../../../src/app/replica/retired-machine.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { frameCodec } from "../../../src/envelope/frame.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import type { StateMachine } from "../../../src/log.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { startOnInputs } from "../../support/app/input-log.ts";
import { expectExit } from "../../support/exits.ts";

const orders = table<string, { number: bigint }>();
function buy(state: { orders: Orders }, id: string, tx: Transaction): bigint {
  const number = state.orders.get(id)?.number ?? tx.nextNumber("n", { first: 1n });
  state.orders.set(id, { number });
  return number;
}
interface Orders {
  get(id: string): { number: bigint } | undefined;
  set(id: string, row: { number: bigint }): unknown;
}
const shop = defineMachine({ state: { orders }, commands: { buy } });
const both = { shop, trial: shop };
const RETIRED = { retired: ["trial"] };
const core = { snapshotEntries: 20 };

/** Deploys a release on each node in turn, and calls `use` on every node after each restart. */
async function rollOut<M extends Machines>(
  cluster: Pick<TestCluster<Machines>, "ids" | "deploy" | "pass">,
  users: Map<number, () => Promise<unknown>>,
  release: { machines: M; retired?: string[]; use: (node: AppNode<M>) => Promise<unknown> },
): Promise<void> {
  for (const id of cluster.ids) {
    const node = await cluster.deploy(id, release.machines, { retired: release.retired });
    users.set(id, () => release.use(node));
    await Promise.all([...users.values()].map((use) => use()));
  }
  await cluster.pass(2_500);
}

function countFromOne(numbers: readonly bigint[]): void {
  const sorted = numbers.map(Number).sort((a, b) => a - b);
  expect(sorted).toEqual(numbers.map((_, index) => index + 1));
}

describe("a retired machine", () => {
  test.each([2, 60])("keeps %i rows and their numbers, and can be defined again", async (count) => {
    await using cluster = await TestCluster.start({ machines: both, core });
    const numbers: bigint[] = [];
    for (let id = 0; id < count; id++) {
      numbers.push(await cluster.node(1).machines.trial.buy(`${id}`));
    }
    let order = 0;
    const use = async (node: AppNode<{ shop: typeof shop }>) =>
      numbers.push(await node.machines.shop.buy(`${order++}`));
    await rollOut(cluster, new Map(), { machines: { shop }, ...RETIRED, use });
    for (let more = 0; more < 100; more++) await use(cluster.node(1));
    // Every snapshot is now from a node that has retired the machine.
    const joined = cluster.node(await cluster.join(both));
    expect(await joined.read(({ trial }) => trial.orders.size)).toBe(count);
    await rollOut(cluster, new Map(), { machines: both, use });
    expect(await cluster.node(2).machines.trial.buy("1")).toBe(2n);
    countFromOne(numbers);
  });

  test("fails the calls of other nodes, which become ready without their index", async () => {
    await using cluster = await TestCluster.start({ machines: both, nodes: 1 });
    await cluster.node(1).machines.trial.buy("a");
    await cluster.deploy(1, { shop }, RETIRED);
    const state = { orders: orders.indexed({ byNumber: ["number"] }) };
    const trial = defineMachine({ state, commands: { buy } });
    const node = cluster.node(await cluster.join({ shop, trial }));
    await cluster.until("the node is ready", () => node.parts.application.isReady);
    await expect(node.machines.trial.buy("b")).rejects.toThrow(/^TSO_NOT_ACTIVE.*has retired it/);
  });

  test("keeps its rows in a backup", async () => {
    const root = await mkdtemp(join(tmpdir(), "tsoracle-retired-"));
    onTestFinished(() => rm(root, { recursive: true, force: true }));
    const directory = join(root, "data");
    const file = join(root, "backup");
    const first = await startNode({ directory, machines: both, init: true });
    await first.machines.trial.buy("a");
    await first.close();
    const second = await startNode({ directory, machines: { shop }, ...RETIRED });
    await second.backup(file);
    await second.close();
    await restoreBackup({ file, directory: join(root, "restored"), skip: 0 });
    await using node = await startNode({ directory: join(root, "restored"), machines: both });
    expect(await node.read(({ trial }) => trial.orders.get("a"))).toEqual({ number: 1n });
    expect(await node.machines.shop.buy("b")).toBe(2n);
  }, 30_000);

  test("stops at a compound entry, instead of skipping its numbers", () => {
    const oracle = new OracleMachine();
    const whole = envelope({ oracle, trial: new RetiredMachine("trial", oracle) });
    const at = { slot: slot(7), epoch: epoch(3n), earlier: [] };
    const entry = frameCodec.encode([
      { channel: "oracle", command: takeBlocks({ key: "n", count: 1 }) },
      { channel: "trial", command: Buffer.of(1) },
    ]);
    expect(() => whole.apply(entry, at)).toThrow("hand-written");
  });

  test("may be unknown to the data", async () => {
    await using cluster = await TestCluster.start({
      machines: { shop },
      nodes: 1,
      core,
      ...RETIRED,
    });
    for (let id = 0; id < 50; id++) await cluster.node(1).machines.shop.buy(`${id}`);
    expect(await (await cluster.deploy(1, { shop })).machines.shop.buy("last")).toBe(51n);
  });

  test.each([
    [{ retired: "trial" }, "must be a list"],
    [{ retired: ["shop"] }, "in both machines and retired"],
    [{ retired: ["oracle"] }, "cannot be retired"],
    [{ machines: { shop: { ...shop } } }, "another copy of tsoracle"],
  ])("is refused in the options %#", (options, message) => {
    const given = { directory: "unused", machines: { shop }, ...options };
    expect(() => resolveOptions(given as never)).toThrow(message);
  });
});

describe("a release is refused", () => {
  async function expectRefusal<M extends Machines>(
    cluster: TestCluster<M>,
    start: Promise<unknown>,
    message: RegExp,
  ) {
    const call = start.then((node) => (node as AppNode).read(() => undefined));
    await expect(call).rejects.toThrow(message);
    await expectExit(cluster, message);
  }

  test.each([1, 60])("if it renames a machine with %i rows, and leaves no trace", async (count) => {
    await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1, core });
    for (let id = 0; id < count; id++) await cluster.node(1).machines.shop.buy(`${id}`);
    const message = /machine shop.*old name back.*retired: \["shop"\]/;
    await expectRefusal(cluster, cluster.deploy(1, { store: shop }), message);
    expect(await (await cluster.deploy(1, { shop })).machines.shop.buy("0")).toBe(1n);
  });

  test("if it retires a machine with logged inputs", async () => {
    await using cluster = await startOnInputs({ machines: both, nodes: 1 });
    await cluster.inputs.call("trial", "buy", "a");
    await expectRefusal(cluster, cluster.deploy(1, { shop }, RETIRED), /cannot be retired yet/);
    expect(await (await cluster.deploy(1, both)).machines.shop.buy("b")).toBe(2n);
  });

  test.each([1, 60])("if it retires a hand-written machine with %i entries", async (count) => {
    const ignore = () => undefined;
    const trial: StateMachine = {
      apply: (command) => command,
      capture: () => ({ chunks: () => [], release: ignore }),
      stage: () => ({
        write: ignore,
        finish: () => ({ install: ignore, discard: ignore }),
        discard: ignore,
      }),
    };
    await using cluster = await TestCluster.start({ machines: { shop, trial }, nodes: 1, core });
    for (let id = 0; id < count; id++) {
      await cluster.node(1).machines.trial.propose(Buffer.from("x"));
    }
    await expectRefusal(cluster, cluster.deploy(1, { shop }, RETIRED), /hand-written/);
    await (await cluster.deploy(1, { shop, trial: { ...trial } })).read(ignore);
  });
});

describe("the recipes of the upgrade guide", () => {
  test("rename a command without a failed call", async () => {
    await using cluster = await TestCluster.start({ machines: { shop } });
    const numbers: bigint[] = [];
    let order = 0;
    const sell = async (call: (id: string) => Promise<bigint>) =>
      numbers.push(await call(`${order++}`));
    const users = new Map<number, () => Promise<unknown>>(
      cluster.ids.map((id) => [id, () => sell(cluster.node(id).machines.shop.buy)]),
    );
    const machines = {
      shop: defineMachine({ state: { orders }, commands: { buy, purchase: buy } }),
    };
    await rollOut(cluster, users, { machines, use: (node) => sell(node.machines.shop.buy) });
    await rollOut(cluster, users, { machines, use: (node) => sell(node.machines.shop.purchase) });
    await rollOut(cluster, users, {
      machines: { shop: defineMachine({ state: { orders }, commands: { purchase: buy } }) },
      use: (node) => sell(node.machines.shop.purchase),
    });
    expect(numbers).toHaveLength(27);
    countFromOne(numbers);
  });

  test("rename a field in batches", async () => {
    type Sale = { cents?: number; amount?: number };
    const define = (field: keyof Sale, read: (row: Sale) => number | undefined) => ({
      shop: defineMachine({
        state: { sales: table<string, Sale>() },
        commands: {
          add({ sales }, id: string) {
            const row = sales.get(id);
            sales.set(id, { [field]: row === undefined ? 1 : Number(read(row)) + 1 });
          },
          renameCents({ sales }, after: string | undefined) {
            const batch = sales.entries({ after, limit: 3 });
            for (const [id, { cents, ...rest }] of batch) {
              if (cents !== undefined) sales.set(id, { ...rest, amount: cents });
            }
            return batch.at(-1)?.[0];
          },
        },
      }),
    });
    const either = (row: Sale) => row.cents ?? row.amount;
    await using cluster = await TestCluster.start({
      machines: define("cents", (row) => row.cents),
    });
    let calls = 0;
    const use = (node: AppNode<ReturnType<typeof define>>) =>
      node.machines.shop.add(`${calls++ % 20}`);
    const users = new Map<number, () => Promise<unknown>>(
      cluster.ids.map((id) => [id, () => use(cluster.node(id))]),
    );
    await rollOut(cluster, users, { machines: define("cents", either), use });
    await rollOut(cluster, users, { machines: define("amount", either), use });
    let after: string | undefined;
    do {
      after = await cluster.node(1).machines.shop.renameCents(after);
      await use(cluster.node(2));
    } while (after !== undefined);
    await rollOut(cluster, users, { machines: define("amount", (row) => row.amount), use });
    const rows = await cluster.node(1).read(({ shop }) => shop.sales.values());
    expect(rows.reduce((sum, { amount }) => sum + Number(amount), 0)).toBe(calls);
  });
});

test("a member is behind only while it lacks seconds of work", async () => {
  await using cluster = await TestCluster.start({ machines: { shop }, core });
  const leader = cluster.ids
    .map((id) => cluster.node(id))
    .find((node) => node.status().role === "leader");
  const other = cluster.ids.find((id) => cluster.node(id) !== leader) ?? 0;
  let order = 0;
  const work = async (): Promise<unknown[]> => {
    const seen = new Set<number>();
    for (let step = 0; step < 40; step++) {
      await leader?.machines.shop.buy(`${order++}`);
      await cluster.pass(250);
      for (const id of leader?.parts.application.behind ?? []) seen.add(id);
    }
    return [...seen];
  };
  expect(await work()).toEqual([]);
  cluster.kill(other);
  expect(await work()).toEqual([other]);
  // It catches up from a snapshot that follows the machine's last entry.
  await cluster.pass(2_000);
  for (let id = 0; id < 60; id++) await leader?.oracle.getSeq("other", 1);
  cluster.restart(other);
  await cluster.pass(10_000);
  expect(leader?.parts.application.behind).toEqual([]);
});
