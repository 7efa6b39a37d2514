/** What operators are told about an etcd cluster, in virtual time. */
import { status } from "@grpc/grpc-js";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { EtcdError } from "../../../../src/backends/stores/etcd/failures.ts";
import { Keys, leaderCodec } from "../../../../src/backends/stores/etcd/keys.ts";
import { MemberMonitor } from "../../../../src/backends/stores/etcd/member-monitor.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import type { Version } from "../../../../src/backends/stores/etcd/versions.ts";
import { METHODS, type Member } from "../../../../src/backends/stores/etcd/wire.ts";
import { type Logger, silentLogger } from "../../../../src/lib/base/logger.ts";
import type { RangeRequest, StatusResponse } from "../../../../src/lib/gen/etcdserverpb/rpc.ts";
import type { StoreStatus } from "../../../../src/oracle/store-status.ts";

const MIB = 2 ** 20;
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** Three members of one etcd, as a test describes them. */
class ScriptedEtcd {
  revision = 1_000n;
  compactedThrough = 0n;
  /** By member. */
  readonly answers: (Partial<StatusResponse> | EtcdError)[] = [{}, {}, {}];
  leader: Buffer | undefined;
  /** What the HTTP path `/version` returns. */
  httpVersion: Version | undefined = [3, 6, 9];

  members(): EtcdMembers {
    return new EtcdMembers(
      this.answers.map((_, at) => this.#member(at)),
      undefined,
    );
  }

  #member(at: number): Member {
    return {
      endpoint: `e${at}:1`,
      call: async (method, request) => {
        const answer = this.answers[at] ?? {};
        const isRead = method.path === METHODS.range.path;
        if (answer instanceof EtcdError && !(isRead && answer.fate === "refused")) throw answer;
        return (isRead ? this.#read(request as RangeRequest) : this.#status(at, answer)) as never;
      },
      follow: async () => true,
      version: async () => this.httpVersion,
      close: () => undefined,
    };
  }

  #status(at: number, answer: object): StatusResponse {
    return {
      header: { clusterId: 1n, memberId: BigInt(at + 1), revision: this.revision },
      version: "3.6.9",
      dbSize: BigInt(10 * MIB),
      leader: 1n,
      errors: [],
      dbSizeInUse: BigInt(9 * MIB),
      dbSizeQuota: BigInt(100 * MIB),
      ...answer,
    };
  }

  #read({ revision }: RangeRequest) {
    if (revision > 0n && revision < this.compactedThrough) {
      throw failure(status.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted");
    }
    const value = this.leader;
    return {
      header: { clusterId: 1n, memberId: 1n, revision: this.revision },
      kvs: value === undefined ? [] : [{ value }],
      more: false,
    };
  }
}

function failure(code: number, details: string): EtcdError {
  return new EtcdError("e1:1", { code, details });
}

let etcd: ScriptedEtcd;
let monitor: MemberMonitor;
let lines: string[];

beforeEach(() => {
  vi.useFakeTimers();
  etcd = new ScriptedEtcd();
  lines = [];
  const write =
    (level: string) =>
    ({ about }: { readonly about?: unknown }): void => {
      if (about !== undefined) lines.push(`${level} ${about}`);
    };
  const logger: Logger = {
    debug: write("debug"),
    info: write("info"),
    warn: write("warn"),
    error: write("error"),
  };
  monitor = new MemberMonitor({ members: etcd.members(), keys: new Keys("/o/"), logger });
  monitor.start();
});
afterEach(() => {
  monitor.close();
  vi.useRealTimers();
});

async function pass(ms: number): Promise<StoreStatus> {
  await vi.advanceTimersByTimeAsync(ms);
  if (monitor.status === undefined) throw new Error("the members have not been checked");
  return monitor.status;
}

/** Kinds and problems. */
async function warnings(ms = MINUTE_MS): Promise<Readonly<Record<string, string>>> {
  const found = await pass(ms);
  return Object.fromEntries(
    found.warnings.map(({ severity, about, problem }) => [`${severity} ${about}`, problem]),
  );
}

test("a healthy etcd has no warnings, and its members are listed", async () => {
  const { members, warnings } = await pass(0);
  expect(warnings).toEqual([]);
  expect(members.map(({ leads }) => leads)).toEqual([true, false, false]);
  expect(members[1]).toMatchObject({
    endpoint: "e1:1",
    version: "3.6.9",
    sizeBytes: 10 * MIB,
    usedBytes: 9 * MIB,
    quotaBytes: 100 * MIB,
    isQuotaAssumed: false,
  });
});

test("before 3.6 the quota is assumed to be the default, and the warning says so", async () => {
  etcd.answers[0] = { version: "3.5.30", dbSizeQuota: 0n, dbSize: BigInt(1_700 * MIB) };
  expect(await warnings()).toEqual({
    "warning quota": expect.stringContaining("1,700 MiB of 2,048 MiB (the default quota) on e0:1"),
  });
});

test("a quota that is nearly reached becomes urgent, and the advice has the commands", async () => {
  etcd.answers[0] = { dbSize: BigInt(95 * MIB), dbSizeInUse: BigInt(90 * MIB) };
  etcd.answers[1] = { dbSize: BigInt(80 * MIB), dbSizeInUse: BigInt(79 * MIB) };
  const [warning] = (await pass(MINUTE_MS)).warnings;
  expect(warning).toMatchObject({ severity: "urgent", about: "quota", members: ["e0:1", "e1:1"] });
  expect(warning?.advice).toContain(
    "etcdctl --command-timeout 30m compact --physical 1000; etcdctl --command-timeout 30m --endpoints e0:1,e1:1 defrag",
  );
  expect(warning?.advice).toContain("--auto-compaction-retention 5m");
});

test("a file that is mostly free space needs only defragmentation", async () => {
  etcd.answers[0] = { dbSize: BigInt(80 * MIB), dbSizeInUse: BigInt(8 * MIB) };
  const [warning] = (await pass(MINUTE_MS)).warnings;
  expect(warning?.advice).toContain("database file is free space");
  expect(warning?.advice).not.toContain("compact");
});

test("reports alarms, unreachable members and missing permissions", async () => {
  etcd.answers[0] = { errors: ["memberID:7360628937508798619 alarm:NOSPACE "] };
  etcd.answers[1] = failure(status.UNAVAILABLE, "connect ECONNREFUSED 10.0.0.2:2379");
  etcd.answers[2] = failure(status.PERMISSION_DENIED, "etcdserver: permission denied");
  expect(await warnings()).toEqual({
    "urgent full": "etcd is rejecting all writes: the database of e0:1 has reached its quota",
    "warning members":
      "2 of 3 etcd members are reachable; no response from e1:1 (connect ECONNREFUSED 10.0.0.2:2379)",
    "note rights": expect.stringContaining("only users with the root role can read them from e2:1"),
  });
  etcd.answers[0] = failure(status.UNAVAILABLE, "etcdserver: no leader");
  expect(await warnings()).toHaveProperty(["urgent members"]);
});

test("a member that was unreachable is checked again within seconds, and then every minute", async () => {
  etcd.answers[1] = failure(status.DEADLINE_EXCEEDED, "Deadline exceeded");
  expect(await warnings()).toHaveProperty(["warning members"]);
  etcd.answers[1] = {};
  expect(await warnings(5_000)).toEqual({});
  const { askedAtMs } = await pass(0);
  expect(await pass(50_000)).toMatchObject({ askedAtMs });
});

test.each([
  ["3.4.23", "warning release", "can serve stale reads and can revoke the active server's lease"],
  ["3.5.20", "warning release", "etcd 3.5.20 can serve stale reads: e0:1"],
  ["3.5.1", "urgent lost-writes", "can lose committed writes"],
])("warns against release %s", async (version, kind, problem) => {
  etcd.answers[0] = { version };
  expect(await warnings()).toEqual({ [kind]: expect.stringContaining(problem) });
});

/** Replaces the monitor, as if the server had just started. */
async function restart(): Promise<void> {
  monitor.close();
  monitor = new MemberMonitor({
    members: etcd.members(),
    keys: new Keys("/o/"),
    logger: silentLogger,
  });
  monitor.start();
  await pass(0);
}

test("the release in the status is enough to trust reads", async () => {
  etcd.httpVersion = undefined;
  await restart();
  expect(monitor.hasLinearizableReads).toBe(true);
});

test("a release that cannot be determined is a warning", async () => {
  etcd.httpVersion = undefined;
  etcd.answers[1] = failure(status.PERMISSION_DENIED, "etcdserver: permission denied");
  await restart();
  expect(monitor.hasLinearizableReads).toBe(false);
  expect(await warnings()).toMatchObject({
    "warning release-unknown": expect.stringContaining("e1:1"),
  });
});

test("a release that loses writes is refused when it is found later", async () => {
  await monitor.checkReleases();
  etcd.answers[2] = { version: "3.5.2" };
  await pass(MINUTE_MS);
  expect(() => monitor.checkKnownReleases()).toThrow("can lose committed writes");
});

test("the releases are checked before serving, also if etcd was down at the start", async () => {
  etcd.httpVersion = undefined;
  etcd.answers.fill(failure(status.UNAVAILABLE, "connect ECONNREFUSED"));
  await restart();
  etcd.answers.fill({ version: "3.5.2" });
  await expect(monitor.checkReleases()).rejects.toMatchObject({ code: "TSO_STORAGE" });
});

test("history that is kept for three hours of many commits means no auto-compaction", async () => {
  const kept = {
    "warning compaction": expect.stringMatching(/revision \d+ is still readable after 3 h/),
  };
  for (let minute = 0; minute < 179; minute++) {
    etcd.revision += 1_000n;
    expect(await warnings()).toEqual({});
  }
  etcd.revision += 3_000n;
  await pass(2 * MINUTE_MS);
  expect(await warnings()).toEqual(kept);
  etcd.compactedThrough = etcd.revision - 1_000n;
  expect(await warnings()).toEqual({});
});

test("missing compaction is reported after a day with few commits, but not without commits", async () => {
  expect(await warnings(27 * HOUR_MS)).toEqual({});
  etcd.revision += 20_000n;
  expect(await warnings()).toEqual({
    "warning compaction": expect.stringContaining("after 26 h and 20000 later revisions"),
  });
});

test.each([
  ["import", "i", "etcdctl del /o/leader"],
  ["set-back", "set-back i", "tsoracle recover"],
])("the holder of the leader's key is named: %s", async (about, instance, command) => {
  etcd.leader = Buffer.from(leaderCodec.encode({ reign: 1n, instance, endpoint: "" }));
  const [warning] = (await pass(MINUTE_MS)).warnings;
  expect(warning).toMatchObject({ severity: "urgent", about });
  expect(warning?.advice).toContain(command);
});

test("a server that ends has no warnings about the connections that it has closed", async () => {
  await pass(0);
  etcd.answers.fill(failure(status.CANCELLED, "Call cancelled"));
  const look = monitor.poll();
  monitor.close();
  await look;
  expect(lines).toEqual([]);
});

test("a warning is logged once, again after a day, and when it clears", async () => {
  etcd.answers[0] = { version: "3.4.50", dbSize: BigInt(80 * MIB) };
  await pass(23 * HOUR_MS);
  expect(lines).toEqual(["warn quota"]);
  await pass(2 * HOUR_MS);
  expect(lines).toEqual(["warn quota", "warn quota"]);
  etcd.answers[0] = { dbSize: BigInt(92 * MIB) };
  await pass(MINUTE_MS);
  expect(lines.slice(2)).toEqual(["warn quota"]); // it has become urgent
  etcd.answers[0] = {};
  await pass(HOUR_MS);
  expect(lines.slice(3)).toEqual(["info quota"]);
});
