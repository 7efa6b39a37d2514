/** What monitoring shows of the etcd behind a server. */
import { expect, test } from "vitest";
import type { StoreMember, StoreStatus } from "../../../../src/oracle/store-status.ts";
import { readinessOf } from "../../../../src/server/findings/readiness.ts";
import { readiness } from "../../../../src/server/monitoring/health.ts";
import { StatusHistory } from "../../../../src/server/monitoring/history.ts";
import { STORE_SERIES } from "../../../../src/server/monitoring/metrics/store-series.ts";
import { type Status, statusOf } from "../../../../src/server/monitoring/status.ts";
import type { ServerReadings } from "../../../../src/server/rpc/readings.ts";
import { processReadings, START_MS, serverReadings } from "../../../support/readings.ts";

const MEMBER: StoreMember = {
  endpoint: "e1:2379",
  problem: undefined,
  version: "3.6.9",
  leads: true,
  sizeBytes: 300 * 2 ** 20,
  usedBytes: 2 ** 20,
  quotaBytes: 2 ** 31,
  isQuotaAssumed: false,
  alarms: [],
};

const ETCD: StoreStatus = {
  kind: "etcd",
  askedAtMs: START_MS,
  members: [
    MEMBER,
    { ...MEMBER, endpoint: "e2:2379", leads: undefined, problem: "gone", sizeBytes: undefined },
    { ...MEMBER, endpoint: "e3:2379", leads: undefined, version: undefined, sizeBytes: undefined },
  ],
  warnings: (["urgent", "warning", "note"] as const).map((severity) => ({
    severity,
    about: `${severity}-1`,
    problem: `something ${severity}`,
    advice: "Do this.",
    members: [],
  })),
};

function status(server: ServerReadings): Status {
  const process = processReadings();
  const history = new StatusHistory();
  history.record({ server, process }, START_MS);
  return statusOf({ server, process, history, nowMs: START_MS });
}

test("the status page has the members and the warnings", () => {
  const shown = status(serverReadings({ store: ETCD }));
  expect(shown.store?.members).toEqual([
    { endpoint: "e1:2379", leads: true, state: "300 of 2,048 MiB, release 3.6.9", isFine: true },
    { endpoint: "e2:2379", leads: false, state: "gone", isFine: false },
    { endpoint: "e3:2379", leads: false, state: "responding", isFine: true },
  ]);
  expect(shown).toMatchObject({
    health: "degraded",
    warnings: [
      { severity: "urgent", problem: "something urgent" },
      { severity: "warning", problem: "something warning" },
      { severity: "note", problem: "something note", advice: "Do this." },
    ],
  });
});

test("each member and each kind of failure has a series, but notes have none", () => {
  const readings = { server: serverReadings({ store: ETCD }), process: processReadings() };
  const values = Object.fromEntries(STORE_SERIES.map(({ name, read }) => [name, read(readings)]));
  const of = (member: string, value: number) => ({ labels: { member }, value });
  expect(values).toEqual({
    tsoracle_store_unavailable: 0,
    tsoracle_store_member_up: [of("e1:2379", 1), of("e2:2379", 0), of("e3:2379", 1)],
    tsoracle_store_database_bytes: [of("e1:2379", 300 * 2 ** 20)],
    tsoracle_store_quota_bytes: ETCD.members.map(({ endpoint }) => of(endpoint, 2 ** 31)),
    tsoracle_store_warning: [
      { labels: { about: "urgent-1" }, value: 2 },
      { labels: { about: "warning-1" }, value: 1 },
    ],
  });
  const without = { server: serverReadings(), process: processReadings() };
  for (const { read } of STORE_SERIES) expect(read(without)).toBeUndefined();
});

test("a server that cannot use its store gives the error to probes, the page and metrics", () => {
  const server = serverReadings({ serving: false, role: "unknown", storeError: "disk full" });
  const text = "this server cannot use the store: disk full";
  for (const mustLead of [false, true]) {
    expect(
      readiness({ readings: server, hasFailed: false, isStopping: false }, { mustLead }),
    ).toEqual({ isHealthy: false, text });
  }
  expect(status(server)).toMatchObject({ health: "down", summary: text, leader: undefined });
  const readings = { server, process: processReadings() };
  expect(Object.fromEntries(STORE_SERIES.map(({ name, read }) => [name, read(readings)]))).toEqual({
    tsoracle_store_unavailable: 1,
    tsoracle_store_error_info: [{ labels: { store_error: "disk full" }, value: 1 }],
  });
});

test("a standby is ready while it knows the leader", () => {
  const waiting = serverReadings({
    store: ETCD,
    serving: false,
    role: "follower",
    leaderEndpoint: "oracle-1:50551",
  });
  expect(readinessOf(waiting).isReady).toBe(true);
  expect(status(waiting)).toMatchObject({ summary: "oracle-1:50551 leads", health: "degraded" });
  const lost = serverReadings({ store: ETCD, serving: false, role: "unknown", epoch: undefined });
  const state = { readings: lost, hasFailed: false, isStopping: false };
  expect(readiness(state, { mustLead: false })).toEqual({
    isHealthy: false,
    text: "no leader is known; something urgent",
  });
});
