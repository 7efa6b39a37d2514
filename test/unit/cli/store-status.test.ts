/** `tsoracle status` of servers that keep their state in etcd. */
import { describe, expect, test } from "vitest";
import type { NodeResponse } from "../../../src/cli/remote/leader-calls.ts";
import { readCluster } from "../../../src/cli/status/health.ts";
import { reportDocument, reportLines } from "../../../src/cli/status/report.ts";
import {
  type StatusResponse,
  StatusResponse_Role,
  type StoreMember,
  type StoreStatus,
  StoreWarning_Severity,
} from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { addFindings } from "../../support/status-findings.ts";

const ETCD: StoreStatus = { kind: "etcd", askedAtMs: 5n, members: [], warnings: [] };

function member(endpoint: string, more: Partial<StoreMember> = {}): StoreMember {
  return {
    endpoint,
    problem: undefined,
    version: "3.6.9",
    leads: false,
    sizeBytes: 300n << 20n,
    usedBytes: 1n << 20n,
    quotaBytes: 2_048n << 20n,
    isQuotaAssumed: false,
    alarms: [],
    ...more,
  };
}

function server(endpoint: string, more: Partial<StatusResponse> = {}): NodeResponse {
  const status: StatusResponse = {
    version: "1.0.0",
    role: StatusResponse_Role.ROLE_FOLLOWER,
    serving: false,
    epoch: { hi: 0n, lo: 7n },
    leaderEndpoint: "oracle-1:50551",
    highWaterMs: 0n,
    clockMs: 0n,
    frontierMs: 0n,
    safePointMs: 0n,
    sequences: 0,
    leases: 0,
    uptimeSeconds: 10,
    certificates: [],
    lastFault: "",
    log: undefined,
    maxSequences: undefined,
    waitingLimits: undefined,
    store: ETCD,
    ...more,
  };
  return { type: "responded", endpoint, status: addFindings(status) };
}

const SERVES: Partial<StatusResponse> = {
  role: StatusResponse_Role.ROLE_LEADER,
  serving: true,
  leaderEndpoint: undefined,
};

describe("servers on etcd", () => {
  test("the table shows the leader, the standbys, and the leader's view of the etcd members", () => {
    const seen = {
      ...ETCD,
      members: [
        member("e1:2379", { leads: true, isQuotaAssumed: true }),
        member("e2:2379", { problem: "connect ECONNREFUSED" }),
        member("e3:2379", { version: undefined, sizeBytes: undefined }),
      ],
    };
    // the server is asked by another name than the one that it gives to clients
    const report = readCluster([
      server("10.0.0.2:50551", { store: { ...ETCD, askedAtMs: 9n } }),
      server("10.0.0.1:50551", { ...SERVES, store: seen }),
    ]);
    expect(reportLines(report).join("\n")).toBe(
      `
ok: 10.0.0.1:50551 serves, 1 waits

   ENDPOINT        ROLE      SERVES  EPOCH  UP
   10.0.0.2:50551  follower  waits   7      10s
*  10.0.0.1:50551  leader    yes     7      10s

etcd, as 10.0.0.1:50551 sees it:
   MEMBER   VERSION  DATABASE
*  e1:2379  3.6.9    300 MiB of 2,048 MiB, if the quota is the default
   e2:2379  connect ECONNREFUSED
   e3:2379  -        -`.trim(),
    );
  });

  test("a small database without a quota has its size in KiB", () => {
    const members = [member("db:5432", { sizeBytes: 50n << 10n, quotaBytes: undefined })];
    const report = readCluster([server("a:1", { ...SERVES, store: { ...ETCD, members } })]);
    expect(reportLines(report).at(-1)).toMatch(/ 50 KiB$/);
  });

  test("warnings are findings, notes are not, and JSON names their severity", () => {
    const warnings = (["SEVERITY_NOTE", "SEVERITY_URGENT"] as const).map((severity) => ({
      severity: StoreWarning_Severity[severity],
      about: "quota",
      problem: `a ${severity}`,
      advice: "Do it.",
      members: [],
    }));
    const report = readCluster([server("a:1", { ...SERVES, store: { ...ETCD, warnings } })]);
    expect(report).toMatchObject({
      health: "degraded",
      findings: [{ problem: "a SEVERITY_URGENT", advice: "Do it." }],
    });
    expect(reportLines(report).at(-1)).toBe("a SEVERITY_NOTE. Do it.");
    expect(reportDocument(report)).toMatchObject({
      nodes: [
        { store: { kind: "etcd", warnings: [{ severity: "note" }, { severity: "urgent" }] } },
      ],
    });
  });

  test("without a leader, the most recent survey describes etcd", () => {
    const waiting = { leaderEndpoint: undefined, role: StatusResponse_Role.ROLE_UNKNOWN };
    const report = readCluster([
      server("a:1", waiting),
      server("b:1", { ...waiting, store: { ...ETCD, askedAtMs: 9n } }),
    ]);
    expect(report).toMatchObject({ health: "down", store: { seenBy: "b:1" } });
  });
});

describe("servers that cannot use their store", () => {
  const failing = (storeError: string): Partial<StatusResponse> => ({
    role: StatusResponse_Role.ROLE_UNKNOWN,
    epoch: undefined,
    leaderEndpoint: undefined,
    storeError,
  });

  test("if none can serve, the summary and the findings have each error once", () => {
    const report = readCluster([
      server("a:1", failing("refused")),
      server("b:1", failing("refused")),
      server("c:1", failing("wrong password")),
    ]);
    expect(report).toMatchObject({
      summary: "down: a:1 and b:1 cannot use the store: refused",
      findings: [{ problem: "c:1 cannot use the store: wrong password" }],
    });
  });

  test.each(["a:1", "oracle-1:50551"])(
    "a leader that cannot write is an outage, although a standby names it as %s",
    (leaderEndpoint) => {
      const report = readCluster([
        server("a:1", { ...failing("full"), epoch: { hi: 0n, lo: 7n } }),
        server("b:1", { leaderEndpoint }),
      ]);
      expect(report).toMatchObject({
        summary: "down: a:1 cannot use the store: full",
        nodes: [{ leads: false }, { leads: false }],
      });
    },
  );

  test("one that is cut off only degrades the service", () => {
    expect(readCluster([server("a:1", failing("refused")), server("b:1", SERVES)])).toMatchObject({
      summary: "degraded: b:1 serves",
      findings: [{ problem: "a:1 cannot use the store: refused" }],
    });
    expect(readCluster([server("a:1", failing("refused")), server("b:1")]).summary).toBe(
      "degraded: oracle-1:50551 leads, according to b:1",
    );
  });

  test("two that serve may use different stores and grant the same numbers", () => {
    const newer = { ...SERVES, epoch: { hi: 0n, lo: 8n } };
    expect(readCluster([server("a:1", SERVES), server("b:1", newer)]).health).toBe("down");
  });
});
