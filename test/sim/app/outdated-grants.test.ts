/** Numbers, timestamps and fencing tokens of a cluster whose data has returned to an old copy. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { HOUR_MS } from "../../../src/lib/platform/format.ts";
import { listStoredLosses } from "../../../src/machine/losses.ts";
import { physicalMsOf } from "../../../src/oracle/rules/timestamp.ts";
import { restoreApplication } from "../../../src/recovery/restore-application.ts";
import { DIRECTORY, SHORT_WINDOWS } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { restore } from "../../support/disk/archives.ts";
import { handWritten, STOPPED, start } from "../../support/disk/rollbacks.ts";
import { property } from "../../support/property.ts";

const LONGEST_TTL_MS = 300_000;
/** Covers the windows that the leaders of one case reserve. */
const WINDOWS_MS = 10_000;
const STEPS = ["timestamp", "lease", "election", "restart", "acceptance"] as const;

type Run = Awaited<ReturnType<typeof start>>;

interface Incident {
  readonly seed: number;
  readonly nodes: number;
  /** The TTL of a lease that the rollback loses. */
  readonly ttlMs: number;
  /** How far the clocks go back together with the data. */
  readonly clockStepMs: number;
  /** The duration of each operation on the archive after the rollback. */
  readonly archiveDelayMs: number;
  /** Whether the first requests after the rollback are for numbers. */
  readonly beginsWithNumbers?: boolean;
  readonly steps: readonly (typeof STEPS)[number][];
}

test.each<Partial<Incident>>([
  { steps: ["timestamp", "restart", "restart", "timestamp"] },
  { steps: ["lease"] },
  { steps: ["acceptance", "restart"] },
  { steps: ["timestamp"], nodes: 3, clockStepMs: HOUR_MS },
])("timestamps and tokens rise after the loss of the longest lease: %j", (incident) =>
  checkIncident({
    seed: 1,
    nodes: 1,
    ttlMs: LONGEST_TTL_MS,
    clockStepMs: 0,
    archiveDelayMs: 40,
    steps: [],
    ...incident,
  }),
);

test("the high water rises before a loss is stored, even without a grant, and stays raised after acceptance", async () => {
  await using run = await start({ archivers: [3] });
  const actions = await loseLongestLease(run, 3);
  // Delay the archive until the nodes have applied their startup entries, which take timestamps.
  const hang = Promise.withResolvers<void>();
  run.volumeOf(3).before = () => hang.promise;
  await run.boot();
  await run.cluster.pass(10_000);
  const node = run.cluster.node(await run.cluster.serves());
  const { machine } = node.parts.application.findMachine("a");
  const highWaterWhenStored = node.waitFor(
    () => listStoredLosses(machine.state).length > 0 && node.parts.oracle.state.highWater,
  );
  const stoppedMs = run.cluster.date.getTime();
  hang.resolve();
  expect(await highWaterWhenStored).toBeGreaterThan(stoppedMs + LONGEST_TTL_MS);
  await actions.acceptance();
  await actions.restart();
  await actions.lease();
});

test("tokens also rise if all machines are hand-written", async () => {
  await using run = await start({ nodes: 1 });
  const actions = await loseLongestLease(run, 1);
  const release = () => ({ raw: { ...handWritten } });
  await run.cluster.deploy(1, release, { retired: ["a", "b"], expose: {} });
  await actions.lease();
});

test("a restore continues above a stopped cluster that has just changed its leader", async () => {
  await using run = await start();
  const { cluster } = run;
  const rollBack = await run.copyData();
  await run.issue();
  await rollBack();
  await run.boot();
  await cluster.pass(10_000);
  const leader = await cluster.serves();
  await cluster.node(leader).log.transferLeadership();
  const { id } = await cluster.node(1).oracle.acquireLease("worker");
  const since = {
    skip: 0,
    leaseTtlCeiling: LONGEST_TTL_MS,
    windowAhead: SHORT_WINDOWS.windowAheadMs,
  };
  const world = { disk: new FaultyDisk(), nowMs: cluster.date.getTime() };
  const restored = await restoreApplication(
    DIRECTORY,
    await restore(run.volumeOf(1)),
    since,
    world,
  );
  expect(restored.highWater).toBeGreaterThan(id);
});

test("a restart with a hung archive delays no renewal, and raises nothing", async () => {
  await using run = await start({ nodes: 1 });
  const { cluster } = run;
  const { id } = await cluster.node(1).oracle.acquireLease("worker", { ttlMs: 5_000 });
  cluster.kill(1);
  run.volumeOf(1).before = () => Promise.withResolvers<void>().promise;
  await run.boot();
  await cluster.serves();
  const began = cluster.now;
  const client = cluster.client();
  const held = Promise.all([client.getTs(), client.acquireLease("other", { ttlMs: 5_000 })]);
  await client.renewLease(id);
  expect(cluster.now - began).toBeLessThan(500);
  const [granted] = await held;
  expect(cluster.now - began).toBeLessThan(6_000);
  expect(physicalMsOf(granted)).toBeLessThan(cluster.date.getTime() + WINDOWS_MS);
});

property(
  "a rollback repeats no number, and timestamps and tokens rise within one lease of the clock",
  fc.property(
    fc.record({
      seed: fc.integer({ min: 1, max: 1_000_000 }),
      nodes: fc.constantFrom(1, 3),
      ttlMs: fc.constantFrom(5_000, 100_000, LONGEST_TTL_MS),
      clockStepMs: fc.constantFrom(0, HOUR_MS),
      archiveDelayMs: fc.integer({ min: 0, max: 40 }),
      beginsWithNumbers: fc.noBias(fc.boolean()),
      steps: fc.array(fc.constantFrom(...STEPS), { maxLength: 6 }),
    }),
    checkIncident,
  ),
  { runs: 12 },
);

async function checkIncident(incident: Incident): Promise<void> {
  const { seed, nodes, ttlMs, clockStepMs, archiveDelayMs, steps } = incident;
  await using run = await start({ seed, nodes, archivers: [nodes] });
  const { cluster } = run;
  const actions = createActions(run, nodes);
  const rollBack = await run.copyData();
  const issued = await run.issue();
  await actions.lease(ttlMs);
  await actions.election();
  await actions.lease();
  await actions.timestamp();
  if (clockStepMs > 0) {
    // Once the clocks go back, only a later leader's command gives an upper bound for the tokens.
    await actions.election();
    await actions.command();
  }
  await rollBack();
  for (const id of cluster.ids) cluster.turnClock(id, -clockStepMs);
  run.volumeOf(nodes).before = () =>
    new Promise<void>((done) => cluster.timers.after(archiveDelayMs, done));
  await run.boot();
  if (incident.beginsWithNumbers) await expectNoNumbers(run);
  for (const step of steps) await actions[step]();
  if (!steps.includes("acceptance")) await expectNoNumbers(run);
  await actions.acceptance();
  expect(await run.issue(), "the sequence continues after the archive").toBe(issued + 1n);
  await actions.command();
  await actions.timestamp();
  await actions.lease();
}

async function expectNoNumbers({ cluster, issue }: Run): Promise<void> {
  const calls = [
    issue(),
    cluster.node(1).oracle.getSeq("invoices"),
    cluster.client().getSeq("invoices", 1, { claim: "order" }),
    cluster.connect().machines.a.issue("invoices"),
  ];
  await Promise.all(calls.map((call) => expect(call).rejects.toThrow(STOPPED)));
}

/** Leaves the cluster down, on data that lacks a command and a lease. */
async function loseLongestLease(run: Run, witness: number) {
  const actions = createActions(run, witness);
  const rollBack = await run.copyData();
  await run.issue();
  await actions.lease(LONGEST_TTL_MS);
  await rollBack();
  return actions;
}

/** Returns the users' actions, which check each grant against all earlier grants. */
function createActions(run: Run, witness: number) {
  const { cluster } = run;
  const highest = { timestamp: 0n, token: 0n };
  let isAccepted = false;
  const receive = (kind: keyof typeof highest, value: bigint, ms: number): void => {
    expect(value, kind).toBeGreaterThan(highest[kind]);
    expect(ms - cluster.date.getTime(), kind).toBeLessThan(LONGEST_TTL_MS + WINDOWS_MS);
    highest[kind] = value;
  };
  return {
    async timestamp() {
      const granted = await cluster.node(1).oracle.getTs();
      receive("timestamp", granted, physicalMsOf(granted));
    },
    async command() {
      const granted = await cluster.node(1).machines.a.stamp(undefined);
      receive("timestamp", granted, physicalMsOf(granted));
    },
    async lease(ttlMs = 5_000) {
      const { id } = await cluster.node(1).oracle.acquireLease(`after-${highest.token}`, { ttlMs });
      receive("token", id, Number(id));
    },
    async election() {
      const leader = await cluster.serves();
      // The witness must have reported before it goes down.
      for (const id of cluster.ids) await cluster.node(id).parts.application.losses.pending;
      cluster.kill(leader);
      await cluster.pass(3_000);
      await run.boot([leader]);
    },
    async restart() {
      for (const id of cluster.ids) cluster.kill(id);
      await run.boot();
      await cluster.serves();
    },
    async acceptance() {
      if (isAccepted) return;
      isAccepted = true;
      await cluster.until("the cluster stops", () => run.listCodes(1)?.includes("data-outdated"));
      await run.assign(witness);
    },
  };
}
