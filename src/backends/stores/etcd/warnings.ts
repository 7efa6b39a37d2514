/**
 * Current and imminent problems of an etcd cluster, with advice for each. A `problem` has no final
 * full stop.
 */

import { quoteForShell, quoteOperandForShell } from "../../../lib/base/shell.ts";
import { formatSize } from "../../../lib/platform/format.ts";
import type { StoreMember, StoreWarning } from "../../../oracle/store-status.ts";
import type { Holder } from "../shared/administration.ts";
import {
  hasLinearizableReads,
  hasReliableLeases,
  losesWrites,
  parseVersion,
  RECOMMENDED_RELEASES,
} from "./versions.ts";

/** The findings of one check of the etcd members. */
export interface Findings {
  readonly members: readonly StoreMember[];
  /** The newest revision. */
  readonly revision: bigint;
  readonly history: KeptHistory | undefined;
  readonly holder: Holder | undefined;
  /** The leader key, in the form that etcdctl accepts. */
  readonly leaderKey: string;
}

/** History that auto-compaction would have deleted. */
export interface KeptHistory {
  readonly revision: bigint;
  readonly ageMs: number;
  /** The number of later revisions. */
  readonly followed: bigint;
}

const NEARLY_FULL = 0.75;
const FULL = 0.9;
/** Defragmentation is worthwhile if less than this fraction of the database file is in use. */
const SPARSE = 0.5;

const COMPACTION_FLAGS = "--auto-compaction-mode periodic --auto-compaction-retention 5m";
/** By default, etcdctl waits 5 s, which is too short to compact or defragment a full database. */
const PATIENT_ETCDCTL = "etcdctl --command-timeout 30m";

/** Returns the warnings, most urgent first. */
export function collectWarnings(found: Findings): readonly StoreWarning[] {
  const all = [
    ...findHolderWarnings(found),
    ...findAlarmWarnings(found),
    ...findReachabilityWarnings(found),
    ...findSizeWarnings(found),
    ...findCompactionWarnings(found),
    ...findVersionWarnings(found),
    ...findPermissionWarnings(found),
  ];
  return (["urgent", "warning", "note"] as const).flatMap((severity) =>
    all.filter((warning) => warning.severity === severity),
  );
}

function findHolderWarnings({ holder, leaderKey }: Findings): readonly StoreWarning[] {
  if (holder?.type !== "import" && holder?.type !== "rollback") return [];
  const what =
    holder.type === "import"
      ? {
          about: "import",
          problem: "no server can lead: an import into etcd is in progress or was interrupted",
          advice: `If \`tsoracle import\` is not running, repeat it with the same file. To abandon the import, at the risk of reissuing numbers from that file, run: etcdctl del ${quoteOperandForShell(leaderKey)}`,
        }
      : {
          about: "set-back",
          problem:
            "no server can lead: etcd was rolled back and has lost numbers that were already granted",
          advice:
            "Follow docs/operations/store-rollback.md, and clear the mark with `tsoracle recover`.",
        };
  return [{ severity: "urgent", members: [], ...what }];
}

function findAlarmWarnings({ members, revision }: Findings): readonly StoreWarning[] {
  const full = members.filter(({ alarms }) => alarms.includes("NOSPACE"));
  const damaged = members.filter(({ alarms }) => alarms.includes("CORRUPT"));
  return [
    ...warn("urgent", "full", full, (names) => ({
      problem: `etcd is rejecting all writes: the database of ${names} has reached its quota`,
      advice: `${adviseOnSpace(members, revision)} Finally, clear the alarm: ${PATIENT_ETCDCTL} alarm disarm`,
    })),
    ...warn("urgent", "damage", damaged, (names) => ({
      problem: `etcd has detected corrupt data on ${names} (alarm CORRUPT)`,
      advice:
        "Replace that member: run etcdctl member remove, then etcdctl member add, and start it with an empty data directory.",
    })),
  ];
}

function findReachabilityWarnings({ members }: Findings): readonly StoreWarning[] {
  const silent = members.filter(({ problem }) => problem !== undefined);
  const answering = members.length - silent.length;
  const severity = answering > members.length / 2 ? "warning" : "urgent";
  const reasons = silent.map(({ endpoint, problem }) => `${endpoint} (${problem})`);
  return warn(severity, "members", silent, () => ({
    problem: `${answering} of ${members.length} etcd members are reachable; no response from ${reasons.join(", ")}`,
    advice:
      "Start the members that are down, or restore network connectivity to them. etcd needs a majority of its members.",
  }));
}

function findSizeWarnings({ members, revision }: Findings): readonly StoreWarning[] {
  const large = members.filter((member) => quotaUsage(member) >= NEARLY_FULL);
  const isFull = large.some((member) => quotaUsage(member) >= FULL);
  const sizes = large.map(
    ({ endpoint, sizeBytes = 0, quotaBytes = 0, isQuotaAssumed }) =>
      `${formatSize(sizeBytes)} of ${formatSize(quotaBytes)}${isQuotaAssumed ? " (the default quota)" : ""} on ${endpoint}`,
  );
  return warn(isFull ? "urgent" : "warning", "quota", large, () => ({
    problem: `the etcd database is nearly full, and etcd will reject all writes when it is full: ${sizes.join(", ")}`,
    advice: adviseOnSpace(large, revision),
  }));
}

function findCompactionWarnings({ history, members }: Findings): readonly StoreWarning[] {
  if (history === undefined) return [];
  const { revision, ageMs, followed } = history;
  const size = Math.max(...members.map(({ sizeBytes = 0 }) => sizeBytes));
  return [
    {
      severity: "warning",
      about: "compaction",
      members: [],
      problem:
        `etcd auto-compaction appears to be off or to retain too much history: revision ${revision} is still readable after ` +
        `${Math.floor(ageMs / 3_600_000)} h and ${followed} later revisions${size === 0 ? "" : `, and the database size is ${formatSize(size)}`}`,
      advice: `Start each etcd member with ${COMPACTION_FLAGS}. Otherwise the database grows with every commit until it is full.`,
    },
  ];
}

function findVersionWarnings({ members }: Findings): readonly StoreWarning[] {
  const known = members.flatMap((member) => {
    const version = parseVersion(member.version ?? "");
    return version === undefined ? [] : [{ ...member, version }];
  });
  const unknown = members.filter(({ problem, version }) => (problem ?? version) === undefined);
  const losing = known.filter(({ version }) => losesWrites(version));
  const stale = known.filter(
    ({ version }) => !losesWrites(version) && !hasLinearizableReads(version),
  );
  const on = (found: readonly unknown[], names: string): string =>
    found.length === members.length ? "all members" : names;
  const endsLeases = stale.some(({ version }) => !hasReliableLeases(version));
  const releases = [...new Set(stale.map(({ version }) => version.join(".")))].join(" and ");
  const update = `Upgrade etcd to ${RECOMMENDED_RELEASES.join(", ")} or a later release`;
  return [
    ...warn("urgent", "lost-writes", losing, (names) => ({
      problem: `etcd 3.5.0 to 3.5.2 can lose committed writes, so servers refuse to use it: ${on(losing, names)}`,
      advice: `${update}, one member at a time.`,
    })),
    ...warn("warning", "release-unknown", unknown, (names) => ({
      problem: `the etcd release is unknown, so each timestamp request waits for a write to etcd: ${on(unknown, names)}`,
      advice:
        "Let the server's etcd user read the members' status, or serve /version on the client port.",
    })),
    ...warn("warning", "release", stale, (names) => ({
      problem:
        `etcd ${releases} can serve stale reads${endsLeases ? " and can revoke the active server's lease prematurely" : ""}: ` +
        on(stale, names),
      advice: `${update}, one member at a time. Until then, each timestamp request waits for a write to etcd.`,
    })),
  ];
}

function findPermissionWarnings({ members }: Findings): readonly StoreWarning[] {
  const silent = members.filter(
    ({ problem, sizeBytes }) => problem === undefined && sizeBytes === undefined,
  );
  return warn("note", "rights", silent, (names) => ({
    problem: `the etcd database size and alarms are unknown: only users with the root role can read them from ${names}`,
    advice: "Monitor them with `etcdctl endpoint status` or with etcd's metrics.",
  }));
}

function warn(
  severity: StoreWarning["severity"],
  about: string,
  members: readonly { readonly endpoint: string }[],
  texts: (names: string) => { readonly problem: string; readonly advice: string },
): readonly StoreWarning[] {
  if (members.length === 0) return [];
  const endpoints = members.map(({ endpoint }) => endpoint);
  return [{ severity, about, members: endpoints, ...texts(endpoints.join(", ")) }];
}

function adviseOnSpace(members: readonly StoreMember[], revision: bigint): string {
  const endpoints = members.map(({ endpoint }) => endpoint).join(",");
  const defrag = `${PATIENT_ETCDCTL} --endpoints ${quoteForShell(endpoints)} defrag`;
  const isSparse = members.every(
    ({ sizeBytes = 0, usedBytes = sizeBytes }) => usedBytes < SPARSE * sizeBytes,
  );
  return isSparse
    ? `Most of the database file is free space. Reclaim it: ${defrag}`
    : `Compact the history and reclaim the space: ${PATIENT_ETCDCTL} compact --physical ${revision}; ${defrag}. Then start each member with ${COMPACTION_FLAGS}, or with a higher --quota-backend-bytes.`;
}

function quotaUsage({ sizeBytes = 0, quotaBytes = 0 }: StoreMember): number {
  return quotaBytes === 0 ? 0 : sizeBytes / quotaBytes;
}
