/**
 * Two servers on three members of etcd, under load. Members and servers are killed, paused and
 * asked to end. Whatever the clients were told is what one correct oracle could have said. The full
 * size:
 *
 *     npm run build && ALL_REPETITIONS=true ROUNDS=60 npx vitest run test/process/backends/stores/etcd/chaos.test.ts
 */

import { describe } from "vitest";
import { GrpcMember, METHODS } from "../../../../../src/backends/stores/etcd/wire.ts";
import { EtcdCluster, type EtcdMember } from "../../../../support/etcd/etcd-cluster.ts";
import { EtcdOracles } from "../../../../support/etcd/etcd-oracles.ts";
import type { ClusterRun } from "../../../../support/processes/cluster-run.ts";
import { isNightly } from "../../../../support/seeds.ts";
import { outage, type Rounds, testChaos } from "../../../../support/stores/chaos.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const rounds: Rounds<EtcdOracles> = {
  "the member that leads etcd is killed": async (run) => kill(run, [await leading(run)]),
  "two members of etcd are killed": async (run) => kill(run, await following(run)),
  "the member that leads etcd is paused": async (run) => pause(run, [await leading(run)]),
  "two members of etcd are paused": async (run) =>
    pause(run, [await leading(run), ...(await following(run)).slice(1)]),
};

/** These cause no election in etcd. */
const variations: Rounds<EtcdOracles> = {
  "another member of etcd is killed": async (run) => kill(run, (await following(run)).slice(1)),
  "another member of etcd is paused": async (run) => pause(run, (await following(run)).slice(1)),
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
  await outage();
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
  testChaos(async () => EtcdOracles.start(await EtcdCluster.start(), 2), {
    ...rounds,
    ...(isNightly && variations),
  });
});
