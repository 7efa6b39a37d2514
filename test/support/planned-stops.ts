/**
 * The planned stops in the fault schedule of every log backend. Pods of an `embedMachines`
 * application receive SIGTERM under load, first on a healthy log, and then while its servers fail.
 */
import assert from "node:assert/strict";
import type { LogServers } from "./log-faults.ts";
import type { EmbeddedPods, Pod } from "./processes/embedded-pods.ts";

/** This exceeds every deadline of the test, so a successor proves that there was a handover. */
const ENDLESS_ELECTION_MS = 3_600_000;

/** The pods of each stop, as places in a list that starts with the leader. */
const STOPS = {
  "the leader": [0],
  "the leader and a follower": [0, 1],
  "a follower": [1],
  "both followers": [1, 2],
};

type Stop = keyof typeof STOPS;
type Report = (line: string) => void;

/**
 * Starts three pods, runs the schedule, and audits their invoices.
 *
 * @param report receives the name of each step
 */
export async function runPlannedStops(
  pods: EmbeddedPods,
  servers: LogServers,
  report: Report,
): Promise<void> {
  await servers.waitUntilHealthy();
  await stopOnHealthyLog(pods, report);
  assert.deepEqual(pods.failures, []);
  // A fault can swallow a handover, so the remaining steps need the default election timeout.
  for (const pod of pods.running) {
    await pods.stop([pod]);
    await pods.start({ node: pod.options.node });
  }
  assert.deepEqual(pods.failures, []);
  await stopDuringFaults(pods, servers, report);
  await pods.audit();
}

async function stopOnHealthyLog(pods: EmbeddedPods, report: Report): Promise<void> {
  for (const node of [1, 2, 3]) await pods.start({ node, electionTimeoutMs: ENDLESS_ELECTION_MS });
  for (const stop of [
    "the leader",
    "a follower",
    "the leader and a follower",
    "both followers",
  ] as const) {
    report(`stop ${stop}`);
    const chosen = await choosePods(pods, stop);
    await pods.stop(chosen);
    await restartAfterAnswers(pods, chosen);
  }
}

/** Calls may fail here, because a closing pod does not wait for the log to recover. */
async function stopDuringFaults(
  pods: EmbeddedPods,
  servers: LogServers,
  report: Report,
): Promise<void> {
  for (const [fault, repair, stop] of [
    ["kill", "restart", "the leader and a follower"],
    ["freeze", "thaw", "the leader"],
  ] as const) {
    for (let server = 0; server < servers.count; server++) {
      report(`${fault} server ${server}, and stop ${stop}`);
      const chosen = await choosePods(pods, stop);
      await Promise.all([servers[fault](server), pods.stop(chosen)]);
      await pods.waitForAnswers();
      await servers[repair](server);
      await servers.waitUntilHealthy();
      await restartAfterAnswers(pods, chosen);
    }
  }
  report("stop the leader, and kill a follower");
  const chosen = await choosePods(pods, "the leader and a follower");
  await Promise.all([pods.stop(chosen.slice(0, 1)), pods.stop(chosen.slice(1), "SIGKILL")]);
  await restartAfterAnswers(pods, chosen);
}

async function choosePods(pods: EmbeddedPods, stop: Stop): Promise<readonly Pod[]> {
  return (await pods.findRoles()).filter((_, place) => STOPS[stop].includes(place));
}

/** The others must answer first, because a restarted leader claims without any handover. */
async function restartAfterAnswers(pods: EmbeddedPods, stopped: readonly Pod[]): Promise<void> {
  await pods.waitForAnswers();
  await pods.start(...stopped.map((pod) => pod.options));
}
