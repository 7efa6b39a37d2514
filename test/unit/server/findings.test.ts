import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { DURATION_BOUNDS_S, Histogram } from "../../../src/lib/base/measures.ts";
import { formatElapsed } from "../../../src/lib/platform/format.ts";
import { type Finding, isDegrading } from "../../../src/server/findings/finding.ts";
import { listFindings } from "../../../src/server/findings/list.ts";
import { findPhaseProblems, readiness } from "../../../src/server/monitoring/health.ts";
import {
  findMeasuredProblems,
  type Measurements,
} from "../../../src/server/monitoring/measured-findings.ts";
import { SERVER_SERIES } from "../../../src/server/monitoring/metrics/server-series.ts";
import { readingsOf, type ServerReadings } from "../../../src/server/rpc/readings.ts";
import { DAY_MS, LEASE, settle, startServing, value } from "../../support/oracle/serving.ts";
import { property } from "../../support/property.ts";
import {
  followerReadings,
  logStatus,
  peerStatus,
  processReadings,
  START_MS,
  serverReadings,
} from "../../support/readings.ts";

type Signs = Partial<Measurements & { server: ServerReadings; nowMs: number }>;

function warnings({
  server = serverReadings({ log: logStatus() }),
  nowMs = START_MS,
  ...signs
}: Signs = {}): readonly Finding[] {
  const added = findMeasuredProblems({
    claims: server.claims,
    process: processReadings(),
    flushes: { count: 50, median: 1, p99: 900 },
    lateMs: 10,
    connectionsRefused: 0,
    logLinesDropped: 0,
    sessionsEvicted: 0,
    ...signs,
  });
  return listFindings(server, nowMs, { added });
}

const CLAIMS = {
  claims: 79,
  maxClaims: 100,
  sessions: 7,
  maxSessions: 10,
  answers: 799,
  maxAnswers: 1_000,
};
const disk = { flushes: new Histogram(DURATION_BOUNDS_S), writingForMs: 0, freeBytes: 2 ** 40 };

test("a healthy leader, follower or single server has no warnings", () => {
  expect(warnings()).toEqual([]);
  expect(warnings({ server: serverReadings({ claims: CLAIMS }) })).toEqual([]);
  expect(warnings({ server: followerReadings() })).toEqual([]);
  expect(warnings({ server: serverReadings({ disk }) })).toEqual([]);
});

describe("each warning gives its figures and a remedy", () => {
  const cut = { connected: false, problem: "connect ECONNREFUSED 10.0.0.1:50552" };
  test.each<readonly [severity: Finding["severity"], problem: string, signs: Signs]>([
    [
      "urgent",
      "no leader: 1 of 3 voters can be reached, but 2 are needed",
      { server: followerReadings({ peers: [peerStatus(1, cut), peerStatus(3, cut)] }) },
    ],
    [
      "urgent",
      "no leader yet: an election is in progress",
      { server: followerReadings({ leader: undefined }) },
    ],
    [
      "urgent",
      "the cluster has not formed yet",
      {
        server: followerReadings({
          leader: undefined,
          members: [],
          problems: ["node 3 cannot be reached"],
        }),
      },
    ],
    ["urgent", "node 2 has stopped", { server: followerReadings({ role: "stopped" }) }],
    [
      "urgent",
      "node 1 is the leader but is not serving yet",
      { server: serverReadings({ serving: false, log: logStatus() }) },
    ],
    [
      "warning",
      "node 1 cannot reach node 3: connect ECONNREFUSED 10.0.0.1:50552",
      {
        server: serverReadings({ log: logStatus({ peers: [peerStatus(2), peerStatus(3, cut)] }) }),
      },
    ],
    [
      "warning",
      "node 3 is 12,345 entries behind",
      { server: serverReadings({ log: logStatus({ peers: [peerStatus(3, { lag: 12_345 })] }) }) },
    ],
    [
      "warning",
      "node 3 lacks channel orders, so proposals to it are refused unless it already has entries",
      {
        server: serverReadings({
          log: logStatus({ peers: [peerStatus(3, { lacking: ["orders"] })] }),
        }),
      },
    ],
    [
      "warning",
      "node 1 is 15,000 entries behind",
      { server: serverReadings({ log: logStatus({ appliedThrough: 5_000 }) }) },
    ],
    [
      "warning",
      "node 1: its disk is nearly full, and it accepts only small proposals",
      { server: serverReadings({ log: logStatus({ diskRoom: "low" }) }) },
    ],
    [
      "urgent",
      "node 1: its disk is full, and it accepts no log entries",
      { server: serverReadings({ log: logStatus({ diskRoom: "none" }) }) },
    ],
    [
      "warning",
      "the disk of the data directory has 100 MiB left",
      { server: serverReadings({ disk: { ...disk, freeBytes: 100 * 2 ** 20 } }) },
    ],
    [
      "warning",
      "a write to the disk has been in progress for 4 s",
      { server: serverReadings({ disk: { ...disk, writingForMs: 4_000 } }) },
    ],
    [
      "urgent",
      "a write to the disk has been in progress for 11 s",
      { server: serverReadings({ disk: { ...disk, writingForMs: 11_000 } }) },
    ],
    [
      "warning",
      "a command has been waiting for 5 s to become durable",
      { server: serverReadings({ oldestCommitMs: 5_000 }) },
    ],
    [
      "warning",
      "writes to the disk are slow: one in a hundred took 300 ms or more in the last minute",
      { flushes: { count: 200, median: 3, p99: 300 } },
    ],
    [
      "warning",
      "writes to the disk are slow: half of them took 300 ms or more in the last minute",
      { flushes: { count: 20, median: 300, p99: 900 } },
    ],
    [
      "warning",
      "8,000 of at most 10,000 sequences exist, and new ones are refused at the limit",
      { server: serverReadings({ sequences: 8_000 }) },
    ],
    [
      "note",
      `timestamps are reserved ${formatElapsed(600_000)} ahead of this machine's clock, but the settings explain only ${formatElapsed(303_000)}`,
      { server: serverReadings({ lead: { leadMs: 600_000, explainedMs: 303_000 } }) },
    ],
    [
      "note",
      "17 client connections were refused in the last hour because too many were open",
      { connectionsRefused: 17 },
    ],
    [
      "warning",
      "900 of at most 1,024 file descriptors are in use",
      { process: processReadings({ openDescriptors: 900 }) },
    ],
    ...(
      [
        ["warning", 80],
        ["urgent", 100],
      ] as const
    ).map(
      ([severity, claims]) =>
        [
          severity,
          `${claims} of at most 100 claims exist, and new ones are refused at the limit`,
          { server: serverReadings({ claims: { ...CLAIMS, claims } }) },
        ] as const,
    ),
    ...[
      [8, 0, 0],
      [0, 800, 0],
      [7, 790, 3],
    ].map(
      ([sessions = 0, answers = 0, sessionsEvicted = 0]) =>
        [
          "note",
          `${sessions} of at most 10 sessions hold ${answers} of at most 1,000 answers, and ${sessionsEvicted} were evicted in the last hour`,
          { server: serverReadings({ claims: { ...CLAIMS, sessions, answers } }), sessionsEvicted },
        ] as const,
    ),
    ["note", "2,000 log lines were dropped in the last hour", { logLinesDropped: 2_000 }],
    [
      "note",
      "the event loop stalled for 400 ms in the last minute, which delayed every call",
      { lateMs: 400 },
    ],
    [
      "note",
      "limits are not in force yet: node 3 cannot read them",
      { server: serverReadings({ waitingLimits: "node 3 cannot read them" }) },
    ],
    [
      "note",
      "last fault: epoch 3 has ended",
      { server: serverReadings({ lastFault: "epoch 3 has ended" }) },
    ],
  ])("%s: %s", (severity, problem, signs) => {
    const found = warnings(signs);
    expect(found).toContainEqual(
      expect.objectContaining({ severity, problem, advice: expect.stringMatching(/\w+.*\.$/) }),
    );
    expect(warnings(), "and not otherwise").not.toContainEqual(
      expect.objectContaining({ problem }),
    );
  });
});

test("a one-day lease explains a lead of a day, but not that of a clock that has jumped", async () => {
  const { serving, driver, clock } = await startServing({ leaseTtlCeilingMs: DAY_MS });
  const problems = (): readonly string[] =>
    warnings({
      server: readingsOf({ serving, version: "1.0.0", startedAtMs: 0 }),
      nowMs: clock.now,
    }).map(({ problem }) => problem);
  value(await serving.acquireLease({ ...LEASE, ttlMs: BigInt(DAY_MS) }));
  expect(problems()).toEqual([]);
  driver.lead();
  await settle();
  expect(problems()).toEqual([]);
  clock.now += 2 * DAY_MS;
  value(await serving.getTs(1));
  clock.now -= 2 * DAY_MS;
  expect(problems()).toEqual([expect.stringContaining(formatElapsed(2 * DAY_MS + 1_000))]);
});

test("the most urgent warning comes first", () => {
  const log = logStatus({ diskRoom: "none", lastFault: "disk" });
  const found = warnings({ server: serverReadings({ log, sequences: 9_000 }) });
  expect(found.map(({ severity }) => severity)).toEqual(["urgent", "warning", "note"]);
});

test("the metric has the highest severity of each code", () => {
  const certificate = { use: "server", subject: "a", validFromMs: 0, expiresAtMs: START_MS + 1 };
  const certificates = [certificate, { ...certificate, expiresAtMs: 1 }];
  const server = serverReadings({ certificates, sequences: 9_000, lastFault: "x" });
  const metric = SERVER_SERIES.find(({ name }) => name === "tsoracle_finding");
  expect(metric?.read({ server, process: processReadings() })).toEqual([
    { labels: { finding_code: "last-fault" }, value: 0 },
    { labels: { finding_code: "certificate-expiry" }, value: 2 },
    { labels: { finding_code: "sequences-limit" }, value: 1 },
  ]);
});

/** Chooses the first value, which is healthy, in most cases. */
const mostly = <const T>(usual: T, ...others: T[]) =>
  fc.oneof({ arbitrary: fc.constant(usual), weight: 5 }, fc.constantFrom(...others));

const { members } = logStatus();
const memory = { stateBytes: 0, warningBytes: 1, maxStateBytes: 2 };
const anyLog = fc.record({
  node: mostly(2, 4),
  leader: mostly(1, undefined),
  peers: mostly([peerStatus(1)], []),
  members: mostly(members, [], [...members, { id: 4, role: "learner", address: "10.0.0.2:50552" }]),
  application: mostly(undefined, { isReady: false, memory, commands: [] }),
});

property(
  "a node that is not ready has a finding",
  fc.property(
    fc.record({
      serving: mostly(false, true),
      role: mostly("follower", "leader", "unknown"),
      epoch: mostly(serverReadings().epoch, undefined),
      leaderEndpoint: fc.constantFrom("a:1", undefined),
      oldestCommitMs: mostly(0, 11_000),
      disk: mostly(disk, { ...disk, writingForMs: 11_000 }),
      storeError: mostly(undefined, "refused"),
      log: fc.option(anyLog.map(logStatus), { nil: undefined }),
    }),
    fc.record({
      hasFailed: mostly(false, true),
      isStopping: mostly(false, true),
      isStarting: mostly(false, true),
    }),
    (facts, phase) => {
      const readings = serverReadings(facts);
      const { isHealthy } = readiness({ readings, ...phase }, { mustLead: false });
      return (
        isHealthy ||
        listFindings(readings, START_MS, { added: findPhaseProblems(phase) }).some(isDegrading)
      );
    },
  ),
  { runs: 2_000 },
);

test("a node that loads its data reports only that, unlike one whose cluster has not formed", () => {
  const read = (changes: Parameters<typeof logStatus>[0]) => {
    const log = logStatus({ role: "forming", leader: undefined, members: [], ...changes });
    return serverReadings({ serving: false, role: "unknown", epoch: undefined, log });
  };
  const restoring = { type: "restoring", peer: undefined, slot: 9, bytes: 5, of: 10 } as const;
  for (const work of [[restoring], []]) {
    const readings = read({ founding: "formed", work });
    expect(warnings({ server: readings })).toMatchObject([
      { code: "loading-snapshot", severity: "warning", isOutOfSync: true },
    ]);
    expect(
      readiness({ readings, hasFailed: false, isStopping: false }, { mustLead: false }),
    ).toEqual({
      isHealthy: false,
      text: expect.not.stringContaining("formed"),
    });
  }
  for (const founding of ["unformed", "pledged"] as const) {
    expect(warnings({ server: read({ founding }) })).toMatchObject([
      {
        code: "not-formed",
        advice: expect.stringMatching(/check the paths.*tsoracle init --cluster/),
      },
    ]);
  }
});
