/** If the status says that some nodes may fail, the cluster must survive their failure. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { NodeResponse } from "../../../src/cli/remote/leader-calls.ts";
import { readCluster } from "../../../src/cli/status/health.ts";
import { reportLines } from "../../../src/cli/status/report.ts";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { type Logger, silentLogger } from "../../../src/lib/base/logger.ts";
import { StatusResponse } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { isDegrading } from "../../../src/server/findings/finding.ts";
import { nodeHealth } from "../../../src/server/rpc/readiness.ts";
import { buildStatus } from "../../../src/server/rpc/status.ts";
import { TestCluster } from "../../../src/testing/app/test-cluster.ts";
import { endpointOf } from "../../../src/testing/failover/node.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

/** The manual promises a correct verdict for faults that have lasted this long. */
const LASTED_MS = 10_000;
const GIB = 2 ** 30;

type Cluster = TestCluster<Record<never, never>>;
/** Injects a fault. Returns a function that ends it, unless `heal` already does. */
type Inject = (cluster: Cluster, id: number, other: number) => unknown;

const slowDisk =
  (ms: number): Inject =>
  (cluster, id) =>
    cluster.arm(id, `journal/before-write=delay:${ms}ms`);
const shrinkDisk =
  (bytes: number): Inject =>
  (cluster, id) => {
    cluster.resizeDisk(id, bytes);
    return () => cluster.resizeDisk(id, Number.POSITIVE_INFINITY);
  };

const FAULTS = {
  "hung disk": (cluster, id) => cluster.arm(id, "journal/before-write=stall"),
  "full disk": shrinkDisk(GIB),
  "nearly full disk": shrinkDisk(3 * GIB),
  "disk that lags a little": slowDisk(200),
  "disk that lags": slowDisk(700),
  "disk that lags a lot": slowDisk(1_800),
  partition: (cluster, id) => cluster.partition(id, 3_600_000),
  "broken link": (cluster, id, other) => cluster.cutLink(id, other),
  crash: (cluster, id) => cluster.kill(id),
} satisfies Record<string, Inject>;

const anyCase = fc.record({
  seed: fc.nat(),
  nodes: fc.constantFrom(3, 3, 4, 5, 5),
  learners: fc.constantFrom(0, 0, 0, 1, 2),
  faults: fc.array(
    fc.tuple(
      fc.constantFrom(...(Object.keys(FAULTS) as (keyof typeof FAULTS)[])),
      fc.nat(4),
      fc.nat(3),
    ),
    { maxLength: 3 },
  ),
  unasked: fc.oneof({ arbitrary: fc.constant(0), weight: 3 }, fc.integer({ min: 1, max: 5 })),
  victims: fc.shuffledSubarray([0, 1, 2, 3, 4], { minLength: 5 }),
});

const reached = new Reached();
const afterRuns = reached.require(40, [
  "journal/before-write",
  "a degraded cluster",
  "nodes are stopped",
]);

property(
  "if the verdict says that nodes may fail, the others grant, and after the faults it returns to ok",
  fc.property(fc.noBias(anyCase), async ({ seed, nodes, learners, faults, unasked, victims }) => {
    await using cluster = await start(seed, nodes);
    const ids = listLeaderFirst(cluster);
    const pick = (rank: number) => ids[rank % nodes] ?? expect.fail();
    const demoted = ids.slice(nodes - learners);
    await changeRoles(cluster, "demote", demoted);
    const ends = faults.map(([name, rank, offset]) =>
      FAULTS[name](cluster, pick(rank), pick(rank + 1 + (offset % (nodes - 1)))),
    );
    await cluster.pass(LASTED_MS);

    for (const site of cluster.happened.keys()) reached.note(site);
    expectUnreadyNodesToSayWhy(cluster);
    const {
      mayFail = 0,
      health,
      summary,
    } = readStatus(
      cluster,
      ids.filter((id) => id !== unasked),
    );
    if (health === "degraded") reached.note("a degraded cluster");
    // The operator stops nodes that work, which is the worst choice.
    const isFaulty = (id: number) =>
      demoted.includes(id) || faults.some(([, rank]) => pick(rank) === id);
    const stopped = [...new Set(victims.map(pick))]
      .sort((a, b) => Number(isFaulty(a)) - Number(isFaulty(b)))
      .slice(0, mayFail);
    for (const id of stopped) cluster.kill(id);
    if (mayFail > 0) {
      reached.note("nodes are stopped");
      const granted = cluster.client({ deadlineMs: 30_000 }).getSeq("invoices");
      await expect(granted, `"${summary}", and then ${stopped} stopped`).resolves.toMatchObject({
        start: 0n,
      });
    }

    for (const end of ends) if (typeof end === "function") end();
    await cluster.heal();
    await changeRoles(cluster, "promote", demoted);
    await waitUntilOk(cluster);
    expect(readStatus(cluster).mayFail).toBe(nodes === 5 ? 2 : 1);
    expect(cluster.faults).toEqual([]);
  }),
  { runs: 40, timeoutMs: 300_000, afterRuns },
);

test.each([
  ["hung disk", "write-stalled", 0],
  ["full disk", "disk-full", 0],
  ["nearly full disk", "disk-low", 1],
  ["disk that lags", "disk-too-slow", 0],
  ["broken link", "peer-unreachable", 0],
] as const)(
  "a follower's %s is reported and logged as %s, and %i may fail",
  async (name, code, mayFail) => {
    const logged: object[] = [];
    const log = (fields: object) => void logged.push(fields);
    await using cluster = await start(1, 3, { ...silentLogger, info: log, warn: log });
    const [, follower = 0, other = 0] = listLeaderFirst(cluster);
    const end = FAULTS[name](cluster, follower, other);
    await cluster.pass(LASTED_MS);
    const report = readStatus(cluster);
    expect(report).toMatchObject({ health: "degraded", mayFail });
    expect(report.findings.map((each) => each.code)).toContain(code);

    await cluster.pass(LASTED_MS);
    if (typeof end === "function") end();
    await cluster.heal();
    await waitUntilOk(cluster);
    await cluster.pass(2_000);
    const events = logged
      .filter((each) => Object(each).code === code)
      .map((each) => Object(each).event);
    const reporters = name === "broken link" ? 2 : 1;
    expect(events).toEqual(
      ["finding", "finding-resolved"].flatMap((event) => Array(reporters).fill(event)),
    );
  },
);

test.each([
  [1, "disk-slow"],
  [3, "disk-too-slow"],
])("each of %i nodes reports its slow disk as %s without any request", async (nodes, code) => {
  await using cluster = await start(1, nodes);
  for (const id of cluster.ids) FAULTS["disk that lags"](cluster, id, id);
  await cluster.pass(LASTED_MS);
  for (const id of cluster.ids) expect(listCodes(cluster, id)).toContain(code);
  await cluster.heal();
  await waitUntilOk(cluster);
});

test("round trips above the election timeout are reported", async () => {
  await using cluster = await TestCluster.start({ seed: 1, machines: {}, linkDelayMs: 600 });
  await cluster.pass(2 * LASTED_MS);
  for (const id of cluster.ids) expect(listCodes(cluster, id)).toContain("links-slow");
  // Each leader hands over in turn, and on these links no node serves for seconds afterwards.
  await cluster.serves();
  expect(readStatus(cluster).health).toBe("degraded");
});

test("disks that become slow when the leader dies are reported, also without a leader", async () => {
  await using cluster = await start(1, 3);
  const [leader = 0, first = 0, second = 0] = listLeaderFirst(cluster);
  for (const id of [first, second]) FAULTS["disk that lags"](cluster, id, id);
  cluster.kill(leader);
  await cluster.pass(LASTED_MS);
  for (const id of [first, second]) expect(listCodes(cluster, id)).toContain("disk-too-slow");
  cluster.kill(second);
  await cluster.pass(12 * LASTED_MS);
  expect(cluster.leader).toBeUndefined();
  expect(listCodes(cluster, first)).toContain("disk-too-slow");
});

test("a hung disk is reported by the leader alone", async () => {
  await using cluster = await start(1, 3);
  const [leader = 0, follower = 0] = listLeaderFirst(cluster);
  FAULTS["hung disk"](cluster, follower);
  await cluster.pass(LASTED_MS);
  const summary = `degraded: node ${leader} leads, 2 of 3 in sync, no node may fail`;
  expect(readStatus(cluster, [leader]).summary).toBe(summary);
});

test("learners are shown as learners, with the commands that promote them", async () => {
  await using cluster = await start(1, 3);
  const [leader, ...others] = listLeaderFirst(cluster);
  await changeRoles(cluster, "demote", others);
  await cluster.pass(1_000);
  const [summary, , advice, ...table] = reportLines(readStatus(cluster));
  expect(summary).toBe(
    `degraded: node ${leader} leads, 3 of 3 in sync (1 voter, 2 learners), no node may fail`,
  );
  for (const id of others) expect(advice).toContain(`tsoracle admin promote ${id}`);
  expect(table.filter((line) => line.includes(" learner "))).toHaveLength(2);
});

test.each([1, 2])("%i voters without learners are ok, but none may fail", async (nodes) => {
  await using cluster = await start(1, nodes);
  for (const id of cluster.ids) {
    expect(readStatus(cluster, [id]).summary).toMatch(/^ok: .*, no node may fail$/);
  }
});

async function start(seed: number, nodes: number, logger?: Logger): Promise<Cluster> {
  const diskRoom = { lowBytes: 4 * GIB, noneBytes: 2 * GIB };
  // The ticks of the test kit are longer than the default, for which these two limits are meant.
  const core = { diskStallTicks: 60, progressTicks: 100 };
  const cluster = await TestCluster.start({ machines: {}, seed, nodes, diskRoom, core, logger });
  await waitUntilOk(cluster);
  return cluster;
}

function listLeaderFirst({ ids, leader }: Cluster): readonly number[] {
  return ids.toSorted((a, b) => Number(b === leader) - Number(a === leader));
}

async function changeRoles(cluster: Cluster, type: "promote" | "demote", ids: readonly number[]) {
  for (const id of ids) {
    await cluster.until(`node ${id} is ${type}d`, async () => {
      const { log } = cluster.node(await cluster.serves());
      await log.changeMembers({ type, id: id as NodeId });
      const role = log.status().members.find((member) => member.id === id)?.role;
      return role === (type === "promote" ? "voter" : "learner");
    });
  }
}

async function waitUntilOk(cluster: Cluster): Promise<void> {
  const endsAt = cluster.now + 2 * LASTED_MS;
  while (readStatus(cluster).health !== "ok" && cluster.now < endsAt) await cluster.pass(250);
  expect(readStatus(cluster)).toMatchObject({ health: "ok", findings: [] });
}

function expectUnreadyNodesToSayWhy(cluster: Cluster): void {
  for (const id of cluster.ids.filter((each) => cluster.isRunning(each))) {
    const { server } = cluster.node(id).parts;
    if (!nodeHealth(server.serving).isReady) {
      expect(server.readings().findings?.some(isDegrading)).toBe(true);
    }
  }
}

function readStatus(cluster: Cluster, ids = cluster.ids) {
  return readCluster(ids.map((id) => ask(cluster, id)));
}

function listCodes(cluster: Cluster, id: number): readonly string[] {
  return readStatus(cluster, [id]).findings.map(({ code }) => code);
}

function ask(cluster: Cluster, id: number): NodeResponse {
  const endpoint = endpointOf(id);
  if (!cluster.isRunning(id)) return { type: "unreachable", endpoint, problem: "refused" };
  const built = buildStatus(
    cluster.node(id).parts.server.serving,
    {
      version: "1.0.0",
      startedAtMs: 0,
    },
    { admin: true },
  );
  const status = StatusResponse.decode(StatusResponse.encode(built).finish());
  return { type: "responded", endpoint, status };
}
