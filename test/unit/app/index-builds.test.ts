/** Builds that fail, compete with writes or replace a unique index, and members that stay away. */
import { expect, test } from "vitest";
import { type AppNode, defineMachine, type State, table } from "../../../src/app/index.ts";
import type { IndexDeclarations } from "../../../src/machine/tables/index-view.ts";
import { TestCluster } from "../../../src/testing/index.ts";

type User = { email?: unknown; team?: number };

const state = { users: table<number, User>().indexed<IndexDeclarations<User>>({}) };
const commands = {
  put({ users }: State<typeof state>, rows: [number, User][]) {
    for (const [key, row] of rows) users.set(key, row);
  },
};
const declare = (indexes: IndexDeclarations) => {
  const indexed: typeof state = { users: state.users.indexed(indexes as never) };
  return { state: indexed, commands };
};
const release = (indexes: IndexDeclarations = {}) => ({ m: defineMachine(declare(indexes)) });
const unique = (...fields: string[]) => ({ fields, unique: true });
const createUsers = (length: number, first = 0) =>
  Array.from({ length }, (_, at): [number, User] => [
    first + at,
    { email: `user-${first + at}@example.org`, team: 1 },
  ]);

const findState = ({ parts }: Pick<AppNode, "parts">) =>
  parts.application.machines.get("m")?.machine.state ?? expect.unreachable();
const listStored = (node: Pick<AppNode, "parts">) =>
  findState(node).catalog.indexes.map(({ name }) => name);
const DUPLICATE: [number, User][] = [[9_999, { email: "user-1900@example.org", team: 1 }]];
const VIOLATION = { refusal: { code: "unique-violation" } };
const MINUTE_MS = 60_000;

test.each([
  ["an invalid field", { email: ["a"] }, ["email"]],
  ["a duplicate", { email: "user-0@example.org" }, unique("email")],
])("a build that fails on %s harms only its queries, and is retried", async (_, bad, byEmail) => {
  await using cluster = await TestCluster.start({ machines: release() });
  const leader = cluster.node(await cluster.serves());
  const { put } = leader.machines.m;
  await put([...createUsers(2_000), [2_000, bad]]);
  const { stateBytes } = leader.status().memory;
  const canary = await cluster.deploy(((await cluster.serves()) % 3) + 1, release({ byEmail }));
  const query = () => canary.read(({ m }) => m.users.index("byEmail").keys().length);
  await expect(query()).rejects.toThrow("cannot be built");
  await cluster.pass(1_000);
  for (const id of cluster.ids) {
    expect(cluster.node(id).status()).toMatchObject({
      problems: [expect.stringContaining("index users.byEmail of machine m cannot be built")],
      memory: { stateBytes },
    });
  }
  const { revision } = findState(leader);
  await cluster.pass(2_000);
  expect(findState(leader).revision, "a retry waits").toBe(revision);
  await put([[2_001, bad]]);

  await put(createUsers(2, 2_000));
  await cluster.pass(10_000);
  expect([await query(), leader.status().problems]).toEqual([2_002, []]);
});

test("a write that violates a retry succeeds, and ends the retry", async () => {
  await using cluster = await TestCluster.start({ machines: release(), nodes: 1 });
  await cluster.node(1).machines.m.put([...createUsers(4_000), [4_000, { email: ["a"] }]]);
  const node = await cluster.deploy(1, release({ byEmail: unique("email") }));
  await cluster.until("the build has failed", () => node.status().problems.length > 0);
  await node.machines.m.put(createUsers(1, 4_000));
  await node.waitFor(() => listStored(node).length === 2, { deadlineMs: MINUTE_MS });
  // The retry has already passed both keys.
  await node.machines.m.put([[0, { email: "user-1@example.org" }]]);
  expect([...findState(node).tables.keys()]).toEqual(["users"]);
  await cluster.pass(MINUTE_MS);
  expect(node.status().problems).toEqual([expect.stringContaining("two rows have the same")]);
});

test("an index that does not fit leaves its memory to the rows", async () => {
  await using cluster = await TestCluster.start({
    machines: release(),
    nodes: 1,
    maxStateBytes: 400_000,
  });
  await cluster.node(1).machines.m.put(createUsers(2_500));
  const { stateBytes } = cluster.node(1).status().memory;
  const node = await cluster.deploy(1, release({ byEmail: ["email"] }));
  await cluster.pass(2_000);
  expect(node.status()).toMatchObject({
    problems: [expect.stringContaining("does not fit")],
    memory: { stateBytes },
  });
  await node.machines.m.put(createUsers(1_000, 2_500));
});

test("the steps of a build depend only on the rows that existed when it began", async () => {
  await using cluster = await TestCluster.start({ machines: release(), nodes: 1 });
  await cluster.node(1).machines.m.put(createUsers(2_000));
  const node = await cluster.deploy(1, release({ byEmail: ["email"], byTeam: ["team"] }));
  let rounds = 0;
  const isBuilt = () => node.status().machines[0]?.building.length === 0;
  const write = async () => {
    while (!isBuilt() && rounds < 30) {
      await node.machines.m.put(createUsers(1_000, 2_000 + 1_000 * rounds++));
    }
  };
  await Promise.all([write(), write()]);
  expect(rounds).toBeGreaterThan(4);
  expect(rounds).toBeLessThan(30);
  const keys = await node.read(({ m }) => m.users.index("byTeam").keys());
  expect(keys).toHaveLength(2_000 + 1_000 * rounds);
});

const before = release({ old: unique("email", "team") });
const renamed = declare({ renamed: unique("team", "email") });
const nextVersion = { ...renamed, version: 2, previous: before.m };

test.each([
  ["on one node", 1, defineMachine(renamed)],
  ["in a rolling deploy", 3, defineMachine(renamed)],
  ["in a new version", 1, defineMachine(nextVersion)],
  [
    "in a new version with a migration",
    3,
    defineMachine({ ...nextVersion, migrate: ({ users }) => void users.delete(0) }),
  ],
])("a unique index that is renamed %s refuses duplicates throughout", async (_, nodes, m) => {
  await using cluster = await TestCluster.start({ machines: before, nodes });
  await cluster.node(1).machines.m.put(createUsers(2_000));
  for (const id of cluster.ids) {
    const node = await cluster.deploy(id, { m });
    await expect(node.machines.m.put(DUPLICATE)).rejects.toMatchObject(VIOLATION);
  }
  const node = cluster.node(nodes);
  while (listStored(node).includes("old")) {
    await expect(node.machines.m.put(DUPLICATE)).rejects.toMatchObject(VIOLATION);
  }
  await expect(node.machines.m.put(DUPLICATE)).rejects.toMatchObject(VIOLATION);
  expect(listStored(node)).toEqual(["renamed"]);
});

test("a migration cannot write a duplicate while it renames the unique index", async () => {
  await using cluster = await TestCluster.start({ machines: before, nodes: 1 });
  await cluster.node(1).machines.m.put(createUsers(2_000));
  const m = defineMachine({ ...nextVersion, migrate: (tables) => commands.put(tables, DUPLICATE) });
  const node = await cluster.deploy(1, { m });
  await cluster.pass(3_000);
  expect(node.status().problems).toEqual([expect.stringMatching(/version 1.*unique index old/)]);
});

test("an absent member's index and memory limit lapse after ten minutes, but its feed stays", async () => {
  const options = { machines: release(), maxStateBytes: 1_000_000 };
  await using cluster = await TestCluster.start(options);
  await cluster.node(1).machines.m.put(createUsers(1, 1_900));
  const first = await cluster.serves();
  const [absent = 0, second = 0] = cluster.ids.filter((id) => id !== first);
  const m = defineMachine({
    ...declare({ byEmail: unique("email") }),
    feed: { retentionBytes: 10_000 },
  });
  options.maxStateBytes = 100_000;
  const { cursor } = await (await cluster.deploy(absent, { m })).scan("m");
  await cluster.pass(2_000);
  cluster.kill(absent);
  const node = cluster.node(second);
  const observe = () => [listStored(node), node.status().memory.maxStateBytes];

  await cluster.pass(9 * MINUTE_MS);
  expect(observe()).toEqual([["byEmail"], 100_000]);
  // The previous leader may have heard from a member that the new one could not reach.
  await cluster.node(first).log.transferLeadership({ to: node.log.node });
  await cluster.pass(2 * MINUTE_MS);
  expect(observe()).toEqual([["byEmail"], 1_000_000]);
  await cluster.pass(9 * MINUTE_MS);
  await node.machines.m.put(DUPLICATE);
  expect(observe()).toEqual([[], 1_000_000]);

  const returned = await cluster.deploy(absent, { m });
  await cluster.pass(5_000);
  expect(observe()).toEqual([["byEmail"], 100_000]);
  expect(node.status().problems).toEqual([expect.stringContaining("cannot be built")]);
  expect((await returned.changes("m", { after: cursor }).next()).value.command).toBe("put");
}, 120_000);
