/**
 * Two servers on three members of etcd, under load. Members and servers are killed, paused and
 * asked to end. Whatever the clients were told is what one correct oracle could have said. The full
 * size:
 *
 *     npm run build && ROUNDS=60 npx vitest run test/process/etcd/chaos.test.ts
 */

import { setTimeout as delay } from "node:timers/promises";
import { afterAll, describe, expect, test } from "vitest";
import { createPrng } from "../../../src/base/prng.ts";
import { GrpcMember, METHODS } from "../../../src/stores/etcd/wire.ts";
import { EtcdCluster, type EtcdMember } from "../../support/etcd/etcd-cluster.ts";
import { EtcdOracles } from "../../support/etcd/etcd-oracles.ts";
import { ClusterRun } from "../../support/processes/cluster-run.ts";
import { isMissing } from "../../support/tools.ts";
import { until } from "../../support/until.ts";

/** By default each kind of fault once. */
const ROUNDS = Number(process.env["ROUNDS"] ?? 9);
const SEED = Number(process.env["SEED"] ?? Date.now() % 1_000_000);

const prng = createPrng(SEED);
let run: ClusterRun<EtcdOracles> | undefined;
afterAll(() => run?.end());

type Round = (run: ClusterRun<EtcdOracles>) => Promise<void>;

const rounds: Readonly<Record<string, Round>> = {
  "the server that serves is killed": (run) => stopServer(run, "SIGKILL"),
  "the member that leads etcd is killed": async (run) => kill(run, [await leading(run)]),
  "another member of etcd is killed": async (run) => kill(run, (await following(run)).slice(1)),
  "two members of etcd are killed": async (run) => kill(run, await following(run)),
  "the server that serves stands still for longer than its lease": async (run) => {
    const server = await leaderOf(run);
    await run.strike(() => run.cluster.signal(server, "SIGSTOP"));
    await until("another one serves", () => run.cluster.leader(server));
    await run.progress();
    run.cluster.signal(server, "SIGCONT");
  },
  "the member that leads etcd stands still": async (run) => pause(run, [await leading(run)]),
  "another member of etcd stands still": async (run) => pause(run, (await following(run)).slice(1)),
  "two members of etcd stand still": async (run) =>
    pause(run, [await leading(run), ...(await following(run)).slice(1)]),
  "the server that serves is asked to end": (run) => stopServer(run, "SIGTERM"),
};

type Struck = readonly EtcdMember[];

async function kill(run: ClusterRun<EtcdOracles>, members: Struck): Promise<void> {
  await run.strike(async () => {
    await Promise.all(members.map((member) => member.kill()));
  });
  await whileGone(run, members);
  await Promise.all(members.map((member) => member.start()));
}

async function pause(run: ClusterRun<EtcdOracles>, members: Struck): Promise<void> {
  await run.strike(() => {
    for (const member of members) member.signal("SIGSTOP");
  });
  await whileGone(run, members);
  for (const member of members) member.signal("SIGCONT");
}

async function whileGone(run: ClusterRun<EtcdOracles>, members: Struck): Promise<void> {
  if (members.length === 1) return run.progress();
  await delay(500 + prng.below(4_000)); // so long it lasts: nothing can come of it
}

/** The member that leads etcd. */
async function leading(run: ClusterRun<EtcdOracles>): Promise<EtcdMember> {
  return until("a member leads etcd", async () => {
    for (const member of run.cluster.etcd.members) if (await leadsEtcd(member)) return member;
    return undefined;
  });
}

async function following(run: ClusterRun<EtcdOracles>): Promise<Struck> {
  const leader = await leading(run);
  return run.cluster.etcd.members.filter((member) => member !== leader);
}

async function leadsEtcd({ endpoint }: EtcdMember): Promise<boolean> {
  const member = new GrpcMember(endpoint, undefined);
  const options = { timeoutMs: 1_000, token: undefined };
  const status = await member.call(METHODS.status, {}, options).catch(() => undefined);
  member.close();
  return status?.header !== undefined && status.leader === status.header.memberId;
}

describe.skipIf(isMissing("etcd"))("servers on etcd", () => {
  test(`${ROUNDS} rounds of faults: all that callers were told fits together`, {
    timeout: 120_000 + ROUNDS * 60_000,
  }, async ({ onTestFailed }) => {
    onTestFailed(() => run?.save());
    const oracles = await EtcdOracles.start(await EtcdCluster.start(), 2);
    run = await ClusterRun.on(oracles, SEED, { processes: 2, callers: 32, progress: 200 });
    const all = Object.entries(rounds);
    const first = prng.below(all.length);
    for (let number = 0; number < ROUNDS; number++) {
      const [name = "", suffer] = all[(first + number) % all.length] ?? [];
      const began = performance.now();
      await suffer?.(run);
      await run.progress();
      await run.settle();
      process.stdout.write(
        `round ${number + 1}: ${name}: ${Math.round(performance.now() - began)} ms\n`,
      );
    }
    const violations = await run.judge();
    process.stdout.write(`${run.figures()}\n`);
    expect({ violations: violations.length, first: violations.slice(0, 3) }).toEqual({
      violations: 0,
      first: [],
    });
  });
});

async function leaderOf(run: ClusterRun<EtcdOracles>): Promise<number> {
  return until("a server serves", () => run.cluster.leader());
}

async function stopServer(
  run: ClusterRun<EtcdOracles>,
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
