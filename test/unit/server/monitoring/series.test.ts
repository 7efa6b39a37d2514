/** The table of metrics: what it promises to dashboards, and the numbers after known calls. */
import { describe, expect, test } from "vitest";
import { Histogram, RecentValues } from "../../../../src/lib/base/measures.ts";
import { Status } from "../../../../src/lib/grpc/core/status.ts";
import type { LogStatus } from "../../../../src/log-status.ts";
import { METRICS, type Value } from "../../../../src/server/monitoring/metrics/series.ts";
import { readingsOf, type ServerReadings } from "../../../../src/server/rpc/readings.ts";
import { tsoMethods } from "../../../../src/server/rpc/tso-service.ts";
import {
  runServing,
  type ServingWorld,
  settle,
  startServing,
} from "../../../support/oracle/serving.ts";
import {
  followerReadings,
  logStatus,
  peerStatus,
  processReadings,
  serverReadings,
} from "../../../support/readings.ts";
import { callMethod } from "../../../support/wire/fake-call.ts";
import { encodeRequest, type Fields } from "../../../support/wire/raw-client.ts";

const PROCESS = {
  startedAtMs: 1_000,
  cpuSeconds: 2,
  residentBytes: 3,
  heapUsedBytes: 4,
  openDescriptors: 5,
  maxDescriptors: undefined,
  eventLoopDelay: { p50: 0.1, p99: 0.2, max: 0.3 },
  logLinesDropped: 6,
};

const LOG: LogStatus = {
  node: 2,
  clusterId: "c",
  role: "follower",
  ballot: "3.0.1",
  epoch: undefined,
  leader: 1,
  last: 50,
  durableThrough: 49,
  decidedThrough: 48,
  appliedThrough: 47,
  compactedThrough: 40,
  diskRoom: "enough",
  members: [],
  peers: [
    {
      node: 1,
      connected: true,
      problem: undefined,
      lag: 7,
      lacking: [],
      queuedBytes: 8,
      dropped: 9,
    },
    { node: 3, connected: false, problem: "refused", lag: undefined, lacking: [] },
  ],
  problems: [],
  work: [{ type: "receiving", peer: 1, slot: 45, bytes: 25, of: 100 }],
  lastFault: undefined,
  snapshot: { slot: 45, bytes: 1_000 },
  dropped: { stale: 2 },
  readings: {
    disk: { flushes: new Histogram([1]), writingForMs: 1_500, freeBytes: 10 },
    snapshots: { taken: 4, failed: 1 },
    formats: { min: 1, max: 2, common: 1 },
  },
};

/** Everything that the table shows of a server, by the name of the series. */
function shown({ serving }: ServingWorld): Readonly<Record<string, Value>> {
  const server = readingsOf({ serving, version: "9", startedAtMs: 0 });
  return Object.fromEntries(
    METRICS.map(({ name, read }) => [name, read({ server, process: PROCESS })]),
  );
}

async function codeOf(world: ServingWorld, method: string, request: Fields): Promise<Status> {
  return (await callMethod(tsoMethods(world.serving), method, encodeRequest(method, request))).code;
}

describe("every series", () => {
  test("has a unique name that follows the conventions of Prometheus", () => {
    expect(new Set(METRICS.map(({ name }) => name)).size).toBe(METRICS.length);
    for (const { name, type } of METRICS) {
      expect(name).toMatch(/^(tsoracle|process|nodejs)_[a-z0-9_]+$/);
      expect(name.endsWith("_total"), name).toBe(type === "counter");
    }
  });

  test("is explained in one sentence", () => {
    for (const { name, help } of METRICS) expect(help, name).toMatch(/^[A-Z0-9][^.]*[^. ]\.$/);
  });

  test.each([
    ["a server that has just started", {}],
    ["a node of a cluster", { logStatus: () => LOG }],
  ])("can be read on %s, with the labels that it names", async (_, options) => {
    const world = runServing(options);
    const before = shown(world);
    await settle();
    await codeOf(world, "GetTs", { count: 1 });
    const values = { before, after: shown(world) };
    for (const { name, type, labels = [] } of METRICS) {
      for (const value of [values.before[name], values.after[name]]) {
        if (value === undefined) continue;
        if (type === "histogram") {
          expect(value, name).toBeInstanceOf(Histogram);
        } else if (value instanceof RecentValues) {
          expect(type, name).toBe("summary");
        } else if (typeof value === "number") {
          expect(labels, name).toEqual([]);
        } else if (!(value instanceof Histogram)) {
          for (const each of value) expect(Object.keys(each.labels), name).toEqual(labels);
        }
      }
    }
  });
});

test("the numbers of a server follow its calls", async () => {
  const world = await startServing({ limits: { maxKeys: 2 } });
  const holder = new Uint8Array([1]);
  const codes = [
    await codeOf(world, "GetTs", { count: 5 }),
    await codeOf(world, "GetTs", { count: 0 }),
    await codeOf(world, "GetSeq", { key: "a", count: 3 }),
    await codeOf(world, "GetSeqBatch", { entries: [{ key: "b", count: 4 }] }),
    await codeOf(world, "GetSeq", { key: "c", count: 1 }),
    await codeOf(world, "AcquireLease", { holder, holder_epoch: 1n, ttl_ms: 10_000n }),
    await codeOf(world, "RenewLease", { lease_id: 1n }),
  ];
  expect(codes).toEqual([
    Status.OK,
    Status.INVALID_ARGUMENT,
    Status.OK,
    Status.OK,
    Status.RESOURCE_EXHAUSTED,
    Status.OK,
    Status.NOT_FOUND,
  ]);
  world.driver.follow({ epoch: 7n as never, endpoint: "b:1" });
  await settle();
  await codeOf(world, "GetTs", { count: 1 });

  const values = shown(world);
  expect(values).toMatchObject({
    tsoracle_build_info: [{ labels: { version: "9" }, value: 1 }],
    tsoracle_serving: 0,
    tsoracle_epoch: 7,
    tsoracle_pending_requests: 0,
    tsoracle_window_remaining_seconds: 0,
    tsoracle_sequences: 2,
    tsoracle_sequences_limit: 2,
    tsoracle_leases: 1,
    tsoracle_get_ts_requests_total: 2,
    tsoracle_get_ts_success_total: 1,
    tsoracle_get_ts_timestamps_issued: 5,
    tsoracle_get_seq_requests_total: 2,
    tsoracle_get_seq_success_total: 1,
    tsoracle_get_seq_values_issued: 3,
    tsoracle_get_seq_cardinality_rejected_total: 1,
    tsoracle_get_seq_batch_requests_total: 1,
    tsoracle_get_seq_batch_success_total: 1,
    tsoracle_get_seq_batch_values_issued: 4,
    tsoracle_get_seq_batch_cardinality_rejected_total: 0,
    tsoracle_get_seq_batch_keys: { count: 1, sum: 1 },
    tsoracle_lease_acquire_requests_total: 1,
    tsoracle_lease_acquire_success_total: 1,
    tsoracle_lease_renew_requests_total: 1,
    tsoracle_lease_renew_success_total: 0,
    tsoracle_lease_release_requests_total: 0,
    tsoracle_not_leader_total: 1,
    tsoracle_leader_transition_total: 2,
    tsoracle_leader_transition_fence_latency: { count: 1 },
    tsoracle_commit_duration_seconds: { count: 6 }, // the take-over, and one for each call but GetTs
    tsoracle_confirm_duration_seconds: { count: 2 },
    tsoracle_log_last_slot: undefined,
    tsoracle_peer_connected: undefined,
  });
  expect(values["tsoracle_calls_total"]).toEqual(
    expect.arrayContaining([
      { labels: { method: "GetTs", status: "OK" }, value: 1 },
      { labels: { method: "GetTs", status: "INVALID_ARGUMENT" }, value: 1 },
      { labels: { method: "GetTs", status: "FAILED_PRECONDITION" }, value: 1 },
      { labels: { method: "GetSeq", status: "RESOURCE_EXHAUSTED" }, value: 1 },
      { labels: { method: "RenewLease", status: "NOT_FOUND" }, value: 1 },
    ]),
  );
});

test("a node of a cluster shows its log and its peers", async () => {
  expect(shown(await startServing({ logStatus: () => LOG }))).toMatchObject({
    tsoracle_log_last_slot: 50,
    tsoracle_log_durable_slot: 49,
    tsoracle_log_decided_slot: 48,
    tsoracle_log_applied_slot: 47,
    tsoracle_log_compacted_slot: 40,
    tsoracle_peer_connected: [
      { labels: { peer: "1" }, value: 1 },
      { labels: { peer: "3" }, value: 0 },
    ],
    tsoracle_peer_lag_entries: [{ labels: { peer: "1" }, value: 7 }],
    tsoracle_peer_queued_bytes: [{ labels: { peer: "1" }, value: 8 }],
    tsoracle_peer_messages_dropped_total: [{ labels: { peer: "1" }, value: 9 }],
    tsoracle_messages_ignored_total: [{ labels: { reason: "stale" }, value: 2 }],
    tsoracle_write_in_progress_seconds: 1.5,
    tsoracle_disk_free_bytes: 10,
    tsoracle_snapshot_bytes: 1_000,
    tsoracle_snapshot_progress_ratio: [{ labels: { type: "receiving", peer: "1" }, value: 0.25 }],
    tsoracle_schema_active_write_version: 1,
    tsoracle_schema_max_readable_version: 2,
    tsoracle_paxos_snapshot_total: 4,
    tsoracle_paxos_snapshot_failures_total: 1,
    tsoracle_paxos_snapshot_last_index: 45,
  });
});

test("a follower names its leader only while it is connected to it", () => {
  const leaderNode = METRICS.find(({ name }) => name === "tsoracle_leader_node");
  const shownBy = (server: ServerReadings): Value =>
    leaderNode?.read({ server, process: processReadings() });
  expect(shownBy(followerReadings())).toBe(1);
  const cut = [peerStatus(1, { connected: false }), peerStatus(3)];
  expect(shownBy(followerReadings({ peers: cut }))).toBe(0);
  expect(shownBy(serverReadings({ log: logStatus() }))).toBe(1);
  expect(shownBy(serverReadings()), "a single server has no number").toBeUndefined();
});

describe("the age of the oldest commit", () => {
  test("grows while a command waits for the driver, and is 0 otherwise", async () => {
    const world = await startServing();
    let finish: () => void = () => undefined;
    world.driver.script(
      new Promise((resolve) => {
        finish = () => resolve("committed");
      }),
    );
    const ageMs = () =>
      readingsOf({ serving: world.serving, version: "9", startedAtMs: 0 }).oldestCommitMs;
    const call = codeOf(world, "GetSeq", { key: "a", count: 1 });
    await settle();
    await world.pass(400);
    expect(ageMs()).toBe(400);
    finish();
    expect(await call).toBe(Status.OK);
    expect(ageMs()).toBe(0);
  });
});
