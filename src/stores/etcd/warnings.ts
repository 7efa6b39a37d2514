/**
 * What is wrong with an etcd cluster, or will be soon, and what to do about it. Each text is one
 * sentence without its full stop, or a few.
 */
import { formatSize } from "../../format.ts";
import type { StoreMember, StoreWarning } from "../../oracle/store-status.ts";
import {
  hasTrueLeases,
  hasTrueReads,
  losesWrites,
  parseVersion,
  SOUND_RELEASES,
} from "./versions.ts";

/** What one look at etcd has found. */
export interface Findings {
  readonly members: readonly StoreMember[];
  /** The newest revision. */
  readonly revision: bigint;
  readonly history: KeptHistory | undefined;
  readonly heldKey: HeldKey | undefined;
}

/** The leader's key, where no server holds it. */
export interface HeldKey {
  readonly by: "import" | "set-back";
  /** As etcdctl takes it. */
  readonly key: string;
}

/** History that auto-compaction would have deleted. */
export interface KeptHistory {
  readonly revision: bigint;
  readonly ageMs: number;
  /** Revisions since then. */
  readonly followed: bigint;
}

const NEARLY_FULL = 0.75;
const FULL = 0.9;
/** Below this share of used space, a smaller file is worth the time. */
const SPARSE = 0.5;

const COMPACTION_FLAGS = "--auto-compaction-mode periodic --auto-compaction-retention 5m";

/** The most urgent first. */
export function warningsOf(found: Findings): readonly StoreWarning[] {
  const all = [
    ...aboutHeldKey(found),
    ...aboutAlarms(found),
    ...aboutAnswers(found),
    ...aboutSize(found),
    ...aboutHistory(found),
    ...aboutReleases(found),
    ...aboutRights(found),
  ];
  return (["urgent", "warning", "note"] as const).flatMap((severity) =>
    all.filter((warning) => warning.severity === severity),
  );
}

function aboutHeldKey({ heldKey }: Findings): readonly StoreWarning[] {
  if (heldKey === undefined) return [];
  const { by, key } = heldKey;
  const what =
    by === "import"
      ? {
          about: "import",
          problem: "no server serves: an import into etcd is under way, or was cut off",
          advice: `If no \`tsoracle import\` runs, repeat it with the same file. To give it up, which may repeat numbers of that file: etcdctl del ${key}`,
        }
      : {
          about: "set-back",
          problem:
            "no server serves: etcd was set back, and has forgotten numbers that were granted",
          advice: `Follow "When etcd was set back" in docs/operations/etcd.md, which ends with: etcdctl del ${key}`,
        };
  return [{ severity: "urgent", members: [], ...what }];
}

function aboutAlarms({ members, revision }: Findings): readonly StoreWarning[] {
  const full = members.filter(({ alarms }) => alarms.includes("NOSPACE"));
  const damaged = members.filter(({ alarms }) => alarms.includes("CORRUPT"));
  return [
    ...warn("urgent", "full", full, (names) => ({
      problem: `etcd refuses every write: the database of ${names} has reached its quota`,
      advice: `${makeRoom(members, revision)} Then, once: etcdctl alarm disarm`,
    })),
    ...warn("urgent", "damage", damaged, (names) => ({
      problem: `etcd has found damaged data on ${names} (alarm CORRUPT)`,
      advice:
        "Replace that member: etcdctl member remove, then member add with an empty data directory.",
    })),
  ];
}

function aboutAnswers({ members }: Findings): readonly StoreWarning[] {
  const silent = members.filter(({ problem }) => problem !== undefined);
  const answering = members.length - silent.length;
  const severity = answering > members.length / 2 ? "warning" : "urgent";
  const reasons = silent.map(({ endpoint, problem }) => `${endpoint} (${problem})`);
  return warn(severity, "members", silent, () => ({
    problem: `${answering} of ${members.length} members of etcd answer, but not ${reasons.join(", ")}`,
    advice:
      "Start the members that are down, or repair the network to them. etcd needs a majority of its members.",
  }));
}

function aboutSize({ members, revision }: Findings): readonly StoreWarning[] {
  const large = members.filter((member) => shareOf(member) >= NEARLY_FULL);
  const isFull = large.some((member) => shareOf(member) >= FULL);
  const sizes = large.map(
    ({ endpoint, sizeBytes = 0, quotaBytes = 0, isQuotaAssumed }) =>
      `${formatSize(sizeBytes)} of ${formatSize(quotaBytes)}${isQuotaAssumed ? " (the default quota)" : ""} on ${endpoint}`,
  );
  return warn(isFull ? "urgent" : "warning", "quota", large, () => ({
    problem: `the database of etcd is nearly full, and then it refuses every write: ${sizes.join(", ")}`,
    advice: makeRoom(large, revision),
  }));
}

function aboutHistory({ history, members }: Findings): readonly StoreWarning[] {
  if (history === undefined) return [];
  const { revision, ageMs, followed } = history;
  const size = Math.max(...members.map(({ sizeBytes = 0 }) => sizeBytes));
  return [
    {
      severity: "warning",
      about: "compaction",
      members: [],
      problem:
        `auto-compaction of etcd seems to be off, or to keep too much: revision ${revision} is still kept after ` +
        `${Math.floor(ageMs / 3_600_000)} h and ${followed} later ones${size === 0 ? "" : `, and the database has ${formatSize(size)}`}`,
      advice: `Start each member of etcd with ${COMPACTION_FLAGS}. Otherwise its database grows with every commit until it is full.`,
    },
  ];
}

function aboutReleases({ members }: Findings): readonly StoreWarning[] {
  const known = members.flatMap((member) => {
    const version = parseVersion(member.version ?? "");
    return version === undefined ? [] : [{ ...member, version }];
  });
  const losing = known.filter(({ version }) => losesWrites(version));
  const stale = known.filter(({ version }) => !losesWrites(version) && !hasTrueReads(version));
  const on = (found: readonly unknown[], names: string): string =>
    found.length === members.length ? "all members" : names;
  const endsLeases = stale.some(({ version }) => !hasTrueLeases(version));
  const releases = [...new Set(stale.map(({ version }) => version.join(".")))].join(" and ");
  const update = `Update it to ${SOUND_RELEASES.join(", ")} or a later release`;
  return [
    ...warn("urgent", "lost-writes", losing, (names) => ({
      problem: `etcd 3.5.0 to 3.5.2 can lose committed writes, so no server serves on it: ${on(losing, names)}`,
      advice: `${update}, one member after the other.`,
    })),
    ...warn("warning", "release", stale, (names) => ({
      problem:
        `etcd ${releases} can answer reads with old data${endsLeases ? ", and can end the lease of the server that serves too early" : ""}: ` +
        on(stale, names),
      advice: `${update}, one member after the other. Until then each timestamp waits for a write to etcd.`,
    })),
  ];
}

function aboutRights({ members }: Findings): readonly StoreWarning[] {
  const silent = members.filter(
    ({ problem, sizeBytes }) => problem === undefined && sizeBytes === undefined,
  );
  return warn("note", "rights", silent, (names) => ({
    problem: `the size of etcd's database and its alarms are not known: ${names} tells them to users with the role root only`,
    advice: "Watch them with `etcdctl endpoint status`, or with the metrics of etcd itself.",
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

function makeRoom(members: readonly StoreMember[], revision: bigint): string {
  const endpoints = members.map(({ endpoint }) => endpoint).join(",");
  const defrag = `etcdctl --endpoints ${endpoints} defrag`;
  const isSparse = members.every(
    ({ sizeBytes = 0, usedBytes = sizeBytes }) => usedBytes < SPARSE * sizeBytes,
  );
  return isSparse
    ? `Most of it is free space inside the file. Give it back: ${defrag}`
    : `Delete its history and give the space back: etcdctl compact --physical ${revision}; ${defrag}. Then start each member with ${COMPACTION_FLAGS}, or with a higher --quota-backend-bytes.`;
}

function shareOf({ sizeBytes = 0, quotaBytes = 0 }: StoreMember): number {
  return quotaBytes === 0 ? 0 : sizeBytes / quotaBytes;
}
