/** Callers that keep the cluster busy, and what the other callers may expect in the meantime. */
import assert from "node:assert/strict";
import type { Deployment } from "./deployment.ts";

const WORK_MS = 25;
/** Alongside three seconds of another caller's work, a call takes less than this. */
const LIGHT_WAIT_MS = 1_000;
/** An idle cluster needs up to about 2.5 s, and a pause would last 62 s. */
const ELECTION_MS = 5_000;
/**
 * The crowd's calls queue for 1.5 s, which is longer than a node waits before it answers a client.
 */
const CROWD = { clients: 15, workMs: 100 };
/** A new client queues for its session and for its call, and tries each node in the meantime. */
const NEW_CLIENT_MS = 10_000;

/** One caller sends three seconds of commands together, through a node or a client. */
export async function runBulkJob(life: Deployment, pod: number): Promise<void> {
  await life.put("a");
  const caller = life.prng.chance(0.3) ? life.cluster.node(pod) : connect(life);
  const calls = Array.from({ length: 120 }, () => Object(caller.machines).a.work(WORK_MS));
  await checkLightCalls(life, Promise.all(calls));
}

/** One client sends three seconds of queries together, to one node or to any. */
export async function querySlowly(life: Deployment, pod: number): Promise<void> {
  await life.put("a");
  const client = life.prng.chance(0.5) ? connect(life, [pod]) : connect(life);
  const queries = Array.from({ length: 120 }, () => Object(client.queries).a.report(WORK_MS));
  await checkLightCalls(life, Promise.all(queries));
}

/** Many clients fill the queue. A new one joins them, and then the leader freezes. */
export async function overload(life: Deployment): Promise<void> {
  const { cluster, prng } = life;
  const crowd = Array.from({ length: CROWD.clients }, () => connect(life));
  await Promise.all(crowd.map(({ machines }) => Object(machines).a.work(0)));
  let isOver = false;
  const loops = crowd.map(async (client) => {
    while (!isOver) await Object(client.machines).a.work(CROWD.workMs);
    await client.close();
  });
  await cluster.pass(100);
  const began = cluster.now;
  await life.put("a", connect(life));
  const waitedMs = cluster.now - began;
  assert(waitedMs < NEW_CLIENT_MS, `a new client waited ${waitedMs} ms`);

  await cluster.pass(prng.below(500));
  const frozen = await cluster.serves();
  const frozenAt = cluster.now;
  cluster.sleep(frozen, 2 * ELECTION_MS);
  await cluster.until("another node leads", () => (cluster.leader ?? frozen) !== frozen);
  const electionMs = cluster.now - frozenAt;
  assert(electionMs < ELECTION_MS, `the election took ${electionMs} ms`);
  isOver = true;
  await Promise.all(loops);
}

function connect({ cluster }: Deployment, pods?: readonly number[]) {
  return cluster.connect({ deadlineMs: 60_000 }, pods);
}

async function checkLightCalls(life: Deployment, load: Promise<unknown>): Promise<void> {
  const { cluster } = life;
  const checkWaits = async (): Promise<void> => {
    for (let count = 0; count < 3; count++) {
      await cluster.pass(life.prng.below(300));
      const began = cluster.now;
      await life.put("a");
      const waitedMs = cluster.now - began;
      assert(waitedMs < LIGHT_WAIT_MS, `a light caller waited ${waitedMs} ms`);
    }
  };
  await Promise.all([load, checkWaits()]);
}
