/** The chaos test of servers that share a store. Each store adds its own faults. */
import { setTimeout as delay } from "node:timers/promises";
import { expect, test } from "vitest";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { ClusterRun } from "../processes/cluster-run.ts";
import { until } from "../until.ts";
import { PatientCallers } from "./patient-callers.ts";
import type { StoreOracles } from "./store-oracles.ts";

const SEED = Number(process.env["SEED"] ?? Date.now() % 1_000_000);
export const prng = createPrng(SEED);

/** Faults by name. Each repairs what it broke before it returns. */
export type Rounds<Oracles extends StoreOracles> = Readonly<
  Record<string, (run: ClusterRun<Oracles>) => Promise<void>>
>;

const SERVER_ROUNDS: Rounds<StoreOracles> = {
  "the server that serves is killed": (run) => stopServer(run, "SIGKILL"),
  "the server that serves is paused for longer than its lease": async (run) => {
    const server = await leaderOf(run);
    await run.strike(() => run.cluster.signal(server, "SIGSTOP"));
    await until("another one serves", () => run.cluster.leader(server));
    await run.progress();
    run.cluster.signal(server, "SIGCONT");
  },
  "the server that serves is asked to end": (run) => stopServer(run, "SIGTERM"),
};

/** Defines the test. It runs each fault once, unless the variable `ROUNDS` says otherwise. */
export function testChaos<Oracles extends StoreOracles>(
  start: () => Promise<Oracles>,
  storeRounds: Rounds<Oracles>,
): void {
  const all = [...Object.entries(SERVER_ROUNDS), ...Object.entries(storeRounds)];
  const rounds = Number(process.env["ROUNDS"] ?? all.length);
  test(`responses are consistent through ${rounds} rounds of faults`, {
    timeout: 120_000 + rounds * 60_000,
  }, async ({ onTestFinished }) => {
    const load = { processes: 2, callers: 32, progress: 200 };
    const run = await ClusterRun.on(await start(), SEED, load);
    const patient = new PatientCallers(run.cluster.endpoints);
    onTestFinished(async ({ task }) => {
      if (task.result?.state === "fail") run.save();
      await patient.close();
      await run.end();
    });
    const first = prng.below(all.length);
    for (let number = 0; number < rounds; number++) {
      const [name = "", suffer] = all[(first + number) % all.length] ?? [];
      const began = performance.now();
      await suffer?.(run);
      await run.progress();
      await run.settle();
      process.stdout.write(
        `round ${number + 1}: ${name}: ${Math.round(performance.now() - began)} ms\n`,
      );
    }
    await patient.check();
    const violations = await run.findViolations();
    process.stdout.write(`${run.figures()}\n${patient.granted} numbers without a gap\n`);
    expect({ violations: violations.length, first: violations.slice(0, 3) }).toEqual({
      violations: 0,
      first: [],
    });
  });
}

/** The duration of a fault during which nothing can be served, so that there is no event to await. */
export function outage(): Promise<void> {
  return delay(500 + prng.below(4_000));
}

function leaderOf(run: ClusterRun<StoreOracles>): Promise<number> {
  return until("a server serves", () => run.cluster.leader());
}

async function stopServer(
  run: ClusterRun<StoreOracles>,
  signal: "SIGKILL" | "SIGTERM",
): Promise<void> {
  const { cluster } = run;
  const server = await leaderOf(run);
  await run.strike(() => cluster.signal(server, signal));
  const { code, stderr } = await cluster.ended(server);
  if (signal === "SIGTERM") expect(code, stderr).toBe(0);
  await run.progress();
  cluster.restart(server);
}
