import { expect, test } from "vitest";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { DURATION_BOUNDS_S, Histogram } from "../../../../src/lib/base/measures.ts";
import { StatusHistory } from "../../../../src/server/monitoring/history.ts";
import type { ServerReadings } from "../../../../src/server/rpc/readings.ts";
import {
  followerReadings,
  logStatus,
  peerStatus,
  processReadings,
  START_MS,
  serverReadings,
} from "../../../support/readings.ts";

const MINUTE_MS = 60_000;

function recorded(
  everyMs: number,
  throughMs: number,
  readingsAt: (ms: number) => ServerReadings,
): StatusHistory {
  const history = new StatusHistory();
  for (let ms = 0; ms <= throughMs; ms += everyMs) {
    history.record({ server: readingsAt(ms), process: processReadings() }, START_MS + ms);
  }
  return history;
}

const issuing = (perSecond: number, ms: number): ServerReadings => {
  const server = serverReadings();
  return {
    ...server,
    counters: {
      ...server.counters,
      timestampsIssued: (perSecond * ms) / 1_000,
      sequenceValuesIssued: (2 * perSecond * ms) / 1_000,
    },
  };
};

test("rates are those of the last ten seconds", () => {
  const history = recorded(2_000, 1.25 * MINUTE_MS, (ms) =>
    issuing(ms <= MINUTE_MS ? 50 : 100, ms <= MINUTE_MS ? ms : ms - MINUTE_MS / 2),
  );
  expect(history.rates).toMatchObject({ timestamps: 100, numbers: 200 });
  expect(recorded(2_000, 0, (ms) => issuing(50, ms)).rates).toBeUndefined();
});

test("the traffic of an hour is a point for each 20 seconds", () => {
  const history = recorded(2_000, 100 * MINUTE_MS, (ms) => issuing(50, ms));
  expect(history.traffic.length).toBeGreaterThan(179);
  expect(history.traffic.length).toBeLessThan(183);
  expect(history.traffic.every(([, timestamps]) => timestamps === 50)).toBe(true);
});

test("latencies are those of the last minute", () => {
  const commits = new Histogram(DURATION_BOUNDS_S);
  const history = recorded(2_000, 3 * MINUTE_MS, (ms) => {
    for (let count = 0; count < 100; count++) commits.observe(ms < MINUTE_MS ? 5 : 0.0015);
    return serverReadings({ commits });
  });
  const { median = 0, p99 = 0 } = history.latency("commits", commits) ?? {};
  expect(median).toBeGreaterThan(0.8);
  expect(p99).toBeLessThanOrEqual(1.6);
  expect(history.latency("flushes", commits), "nothing was flushed").toBeUndefined();
});

test("a change of leader is recorded with its start and end times", () => {
  const history = new StatusHistory();
  const second = logStatus({ node: 1, role: "follower", leader: 2 });
  history.recordLeader(serverReadings({ log: logStatus() }), START_MS);
  history.recordLeader(
    serverReadings({ serving: false, role: "unknown", log: { ...second, leader: undefined } }),
    START_MS + 5_000,
  );
  history.recordLeader(
    serverReadings({ serving: false, role: "follower", epoch: epoch(8n << 64n), log: second }),
    START_MS + 6_500,
  );
  expect(history.leaderships(START_MS + 7_000)).toEqual([
    {
      name: "node 1",
      epoch: `${7n << 64n}`,
      sinceMs: START_MS,
      fromMs: START_MS,
      throughMs: START_MS + 5_000,
    },
    {
      name: "node 2",
      epoch: `${8n << 64n}`,
      sinceMs: START_MS + 6_500,
      fromMs: START_MS + 6_500,
      throughMs: undefined,
    },
  ]);
});

test("a follower that loses sight of the leader does not take its return for a change", () => {
  const history = new StatusHistory();
  const cut = followerReadings({ peers: [peerStatus(1, { connected: false }), peerStatus(3)] });
  history.recordLeader(followerReadings(), START_MS);
  history.recordLeader(cut, START_MS + 1_000);
  history.recordLeader(followerReadings(), START_MS + 2_000);
  expect(history.leaderships(START_MS + 3_000)).toMatchObject([
    { name: "node 1", sinceMs: undefined, throughMs: START_MS + 1_000 },
    { name: "node 1", sinceMs: undefined, throughMs: undefined },
  ]);
});

test("a node that was cut off for long does not take its return for the election of another", () => {
  const history = new StatusHistory();
  const cut = followerReadings({
    peers: [1, 3].map((node) => peerStatus(node, { connected: false })),
  });
  history.recordLeader(followerReadings(), START_MS);
  history.recordLeader(cut, START_MS + MINUTE_MS);
  const other = followerReadings({ leader: 3, epoch: epoch(8n << 64n) });
  history.recordLeader(other, START_MS + 31 * MINUTE_MS);
  const leaderships = history.leaderships(START_MS + 32 * MINUTE_MS);
  expect(leaderships).toMatchObject([
    { name: "node 1" },
    { name: "node 3", sinceMs: undefined, fromMs: START_MS + 31 * MINUTE_MS },
  ]);
});

test("a leader whose epoch is not known for a moment was not elected again", () => {
  const history = new StatusHistory();
  const known = serverReadings({ log: logStatus() });
  const unknown = { ...known, serving: false, epoch: undefined };
  for (const [second, readings] of [unknown, known, unknown, known].entries()) {
    history.recordLeader(readings, START_MS + 1_000 * second);
  }
  expect(history.leaderships(START_MS + 4_000)).toMatchObject([
    { name: "node 1", epoch: `${7n << 64n}` },
  ]);
});

test("leaderships that ended an hour ago are forgotten, and there are 200 at most", () => {
  const history = new StatusHistory();
  const lead = (round: number, atMs: number): void =>
    history.recordLeader(
      serverReadings({ epoch: epoch(BigInt(round) << 64n), log: logStatus() }),
      atMs,
    );
  lead(1, START_MS);
  lead(2, START_MS + MINUTE_MS);
  expect(history.leaderships(START_MS + 60 * MINUTE_MS)).toHaveLength(2);
  expect(history.leaderships(START_MS + 62 * MINUTE_MS)).toHaveLength(1);
  for (let round = 3; round < 500; round++) lead(round, START_MS + 2 * MINUTE_MS + round);
  expect(history.leaderships(START_MS + 3 * MINUTE_MS)).toHaveLength(200);
});
