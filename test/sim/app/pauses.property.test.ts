/** Migrations and slow commands must neither prevent an election nor block most of the time. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { defineMachine, type State, table } from "../../../src/app/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { property } from "../../support/property.ts";
import { nightlyOnly } from "../../support/seeds.ts";

const state = { rows: table<number, boolean>() };

/** Two versions whose slow command and migration call `work`. */
function defineVersions(work: () => void) {
  const run = (): void => {
    // The leader awaits its timers after code that starts a promise, so a suspension takes effect.
    void Promise.resolve();
    work();
  };
  const commands = {
    put: ({ rows }: State<typeof state>, key: number) => void rows.set(key, true),
    slow: run,
  };
  const v1 = defineMachine({ state, commands });
  return { v1, v2: defineMachine({ version: 2, previous: v1, state, commands, migrate: run }) };
}

interface Cut {
  readonly seed: number;
  readonly nodes: number;
  readonly work: "migration" | "command";
  readonly cutAfterMs: number;
  /** When the leader also loses its last link, if it does. */
  readonly vanishesAfterMs: number | null;
}

/** Leaves the leader with one link, and checks that the other nodes replace it in time. */
async function checkElection({ seed, nodes, work, cutAfterMs, vanishesAfterMs }: Cut) {
  let runs = 0;
  const { v1, v2 } = defineVersions(() => {
    runs += 1;
    if (runs <= 3) cluster.sleep(cluster.leader ?? 0, 300);
  });
  await using cluster: TestCluster<{ m: typeof v1 }> = await TestCluster.start({
    machines: { m: v1 },
    nodes,
    seed,
  });
  await cluster.node(1).machines.m.put(1);
  if (work === "migration") {
    for (const id of cluster.ids.slice(1)) await cluster.deploy(id, { m: v2 });
    while ((await cluster.serves()) === 1) {
      cluster.handOver();
      await cluster.pass(500);
    }
    // A pending entry would end the series of pauses, so the log must be idle.
    await cluster.pass(3_000 + (seed % 1_000));
    await cluster.deploy(1, { m: v2 });
  }
  const leader = await cluster.serves();
  const old = cluster.node(leader);
  if (work === "command") {
    // The first call marks the command as slow, so that the later ones are announced.
    await old.machines.m.slow();
    for (let call = 0; call < 2; call++) old.machines.m.slow().catch(() => undefined);
  }
  await cluster.until("the leader knows all releases", () =>
    old.status().machines.every(({ waitingFor }) => waitingFor.length === 0),
  );
  await cluster.pass(cutAfterMs);

  const [kept = 0, ...lost] = cluster.ids.filter((id) => id !== leader);
  for (const id of lost) cluster.cutLink(leader, id);
  const cutAt = cluster.now;
  // The followers wait for a pause that they have heard of, which is 62 s or 12 s long.
  await cluster.pass(10);
  const pauseMs = { migration: runs > 0 ? 62_000 : 0, command: 2 * 12_000 }[work];
  if (vanishesAfterMs !== null) {
    await cluster.pass(vanishesAfterMs);
    cluster.cutLink(leader, kept);
  }
  await cluster.until("another node leads", () => (cluster.leader ?? leader) !== leader);
  expect(cluster.now - cutAt).toBeLessThan(pauseMs + 10_000);
  await cluster.node(kept).machines.m.put(2, { deadlineMs: 30_000 });
  expect(cluster.faults).toEqual([]);
}

test.each([137, ...nightlyOnly(400, 700, 900)])(
  "a leader that loses its quorum before a migration is replaced: seed %i",
  (seed) =>
    checkElection({ seed, nodes: 5, work: "migration", cutAfterMs: 0, vanishesAfterMs: null }),
  120_000,
);

property(
  "a connected majority elects a leader within a bound",
  fc.property(
    fc.record({
      seed: fc.nat(),
      nodes: fc.constantFrom(4, 5),
      work: fc.constantFrom("migration", "command"),
      cutAfterMs: fc.oneof(fc.constant(0), fc.nat(1_200)),
      vanishesAfterMs: fc.option(fc.nat(2_000)),
    }),
    checkElection,
  ),
  { runs: 6, timeoutMs: 300_000 },
);

/** Starts a migration whose attempts block their leader for the given times, and then fail. */
async function startFailing(blocksMs: readonly number[]) {
  const attempts: number[] = [];
  const { v1, v2 } = defineVersions(() => {
    const ms = blocksMs[attempts.length];
    attempts.push(cluster.now);
    if (ms === undefined) return;
    cluster.sleep(cluster.leader ?? 0, ms);
    throw new Error("too slow");
  });
  const cluster: TestCluster<{ m: typeof v1 }> = await TestCluster.start({ machines: { m: v1 } });
  await cluster.node(1).machines.m.put(1);
  for (const id of cluster.ids) await cluster.deploy(id, { m: v2 });
  await cluster.until("the migration begins", () => attempts.length > 0);

  /** Checks that the cluster serves for `waitMs`, as it reports, and then tries again. */
  const expectRetryAfter = async (waitMs: number): Promise<void> => {
    const before = attempts.length;
    const next = await cluster.until("the leader reports its next attempt", () => {
      const { problems = [] } = cluster.leader ? cluster.node(cluster.leader).status() : {};
      const at = Date.parse(/The next attempt is at (\S+Z)/.exec(problems.join(" "))?.[1] ?? "");
      return at > cluster.date.getTime() && at;
    });
    expect(Math.abs(next - cluster.date.getTime() - waitMs)).toBeLessThan(5_000);
    await cluster.node(await cluster.serves()).machines.m.put(2);
    await cluster.skip(next - cluster.date.getTime() - 5_000);
    await cluster.pass(2_000);
    expect(attempts).toHaveLength(before);
    await cluster.pass(5_000);
    expect(attempts).toHaveLength(before + 1);
  };
  return { cluster, attempts, expectRetryAfter };
}

test("a migration waits four times as long as it blocked, and finishes in the end", async () => {
  const started = await startFailing([60_000, 100_000]);
  await using cluster = started.cluster;
  const { leader } = cluster;
  await started.expectRetryAfter(240_000);
  // This attempt outlasts the first pause, so the leader stays only if the limit has doubled.
  await started.expectRetryAfter(400_000);
  expect(cluster.leader).toBe(leader);
  expect(cluster.node(1).status().machines).toMatchObject([{ version: 2 }]);
}, 120_000);

test("a migration also waits if each leader that it blocks is restarted", async () => {
  const started = await startFailing([60_000, 60_000, 60_000]);
  await using cluster = started.cluster;
  for (let restart = 0; restart < 3; restart++) {
    const leader = await cluster.serves();
    await cluster.pass(10_000);
    const blockedMs = cluster.now - (started.attempts.at(-1) ?? 0);
    cluster.kill(leader);
    await cluster.pass(500);
    cluster.restart(leader);
    await started.expectRetryAfter(4 * blockedMs);
  }
  expect(cluster.node(1).status().machines).toMatchObject([{ version: 2 }]);
}, 120_000);
