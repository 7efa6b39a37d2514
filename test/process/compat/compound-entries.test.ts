/** An application with a hand-written machine, alongside the previous release. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, onTestFinished, test } from "vitest";
import {
  type Build,
  createExposingCluster,
  type ExposingCluster,
  PRESENT,
} from "../../support/processes/exposing-cluster.ts";
import { locateModule, unpackReleasedBuild } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";
import { OrderLoad } from "./order-load.ts";
import { RollingDeploy } from "./rolling-deploy.ts";

/** Each build then starts from snapshots that the other has written. */
const SMALL_SNAPSHOTS = { snapshotEntries: 50 };

const processes = new Processes();
afterEach(() => processes.end());

test("the books balance after an upgrade, a rollback and an upgrade, and an edited rule is refused", async () => {
  const command = unpackReleasedBuild(processes.directory());
  const present: Build = { ...PRESENT, minimumCents: 1, core: SMALL_SNAPSHOTS };
  const released: Build = { ...present, library: locateModule(command, "app/index.js") };
  const cluster = await createExposingCluster(processes, 3);
  await Promise.all(cluster.endpoints.map((_, index) => cluster.start(index, released)));
  const load = new OrderLoad(cluster.nodes);
  onTestFinished(() => load.abandon());

  let witnessesRead = 0;
  const deploy: RollingDeploy = new RollingDeploy(cluster, released, async () => {
    const follower = deploy.builds.indexOf(released);
    if (follower !== -1 && (await receivesWitness(cluster, deploy, follower))) witnessesRead += 1;
    await load.progress();
    await expectHealthy(load);
  });
  await load.progress();
  for (const [from, to] of [
    [released, present],
    [present, released],
    [released, present],
  ] as const) {
    witnessesRead = 0;
    await deploy.replaceAll(from, to);
    expect(witnessesRead).toBeGreaterThan(0);
  }
  for (const { snapshotSlot } of await load.readBooks()) expect(snapshotSlot).toBeGreaterThan(0);

  // A snapshot would hide the small order from the edited rule.
  const replaying: Build = { ...present, core: {} };
  await deploy.restart(0, replaying);
  await load.progress();
  await load.stop();
  await expectHealthy(load);
  await load.issue({ id: "small", cents: 50 });
  await load.issue({ id: "after-small", cents: 500 });
  await expectHealthy(load);
  expect(await cluster.nodes[0]?.stop()).toMatchObject({ code: 0 });

  const edited: Build = { ...present, minimumCents: 100, core: { snapshotEntries: 2 } };
  const refused = cluster.launch(0, edited);
  await until("the edited release exits", () => refused.isOver || undefined);
  const { code, stderr } = await refused.ended;
  expect(code).toBe(1);
  expect(stderr).toMatch(/TSO_WRONG_FORMAT.*\bbooks\b.* entry \d+/);

  await cluster.start(0, present);
  await load.issue({ id: "last", cents: 50 });
  await expectHealthy(load);
  for (const { numbers } of await load.readBooks()) {
    expect(new Map(numbers)).toEqual(load.numbers);
  }
  for (const node of cluster.nodes) expect(await node.stop()).toMatchObject({ code: 0 });
}, 240_000); // eleven or more restarts under load

/**
 * Checks that every node has the answered invoices, and numbers without gaps. A node reports a
 * difference until it exits, so waiting for a restarted peer's problems to end cannot hide one.
 */
async function expectHealthy(load: OrderLoad): Promise<void> {
  const answered = [...load.numbers];
  const all = await until("every node has applied the answered orders", async () => {
    const books = await load.readBooks();
    const last = Math.max(...answered.map(([, number]) => number));
    return books.every(({ numbers }) => numbers.length > last) ? books : undefined;
  });
  for (const { numbers } of all) {
    expect(numbers.filter(([, number], index) => number !== index)).toEqual([]);
    expect(answered.filter(([order, number]) => numbers[number]?.[0] !== order)).toEqual([]);
  }
  const listProblems = async () => (await load.readBooks()).flatMap(({ problems }) => problems);
  await expect.poll(listProblems).toEqual([]);
}

/** Waits for a new witness in a node's journal. Returns false if a node of the same build leads. */
function receivesWitness(
  cluster: ExposingCluster,
  { builds }: RollingDeploy,
  index: number,
): Promise<boolean> {
  const known = listWitnesses(cluster.directoryOf(index));
  return until(`node ${index + 1} receives a witness`, async () => {
    if (builds[await cluster.findLeader()] === builds[index]) return false;
    const found = listWitnesses(cluster.directoryOf(index));
    return found.some((witness) => !known.includes(witness)) || undefined;
  });
}

/** Returns the start of each witness, with its first slot. A running node locks out other readers. */
function listWitnesses(directory: string): readonly string[] {
  return readdirSync(join(directory, "log")).flatMap((name) => {
    if (!name.endsWith(".seg")) return [];
    try {
      return readFileSync(join(directory, "log", name), "latin1").match(/witness.{24}/gs) ?? [];
    } catch (error) {
      if (Object(error).code === "ENOENT") return []; // The node has compacted its log.
      throw error;
    }
  });
}
