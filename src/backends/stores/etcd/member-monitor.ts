/**
 * Checks the etcd members every minute in the background: which member leads, whether their
 * releases have known bugs, and whether operators need to be warned.
 */

import { messageOf, OracleError } from "../../../lib/base/errors.ts";
import type { Logger } from "../../../lib/base/logger.ts";
import type { StatusResponse } from "../../../lib/gen/etcdserverpb/rpc.ts";
import { HOUR_MS } from "../../../lib/platform/format.ts";
import type { StoreMember, StoreStatus } from "../../../oracle/store-status.ts";
import { WarningLog } from "../shared/warning-log.ts";
import { EtcdError } from "./failures.ts";
import { holderOf, type Keys, leaderCodec } from "./keys.ts";
import type { EtcdMembers } from "./members.ts";
import { rangeRequest } from "./transactions.ts";
import { hasLinearizableReads, losesWrites, parseVersion, type Version } from "./versions.ts";
import { collectWarnings, type Findings, type KeptHistory } from "./warnings.ts";
import { METHODS } from "./wire.ts";

const EVERY_MS = 60_000;
/** The interval while a member is unreachable, so that the warning ends soon after its cause. */
const UNREACHABLE_EVERY_MS = 5_000;
/** A member that takes longer than this to respond is considered unreachable, in ms. */
const REQUEST_TIMEOUT_MS = 2_000;
/** etcd's default quota. Releases before 3.6 do not report their quota. */
const QUOTA_BYTES = 2 * 2 ** 30;

/** The interval at which revisions are sampled, in ms. */
const NOTE_EVERY_MS = 600_000;
/**
 * etcd does not report whether auto-compaction is enabled. It is assumed to be off if a revision of
 * age `ageMs` is still readable and at least `followed` revisions came after it. A commit adds
 * about 200 bytes. With a retention of an hour or more, etcd compacts hourly, so a revision may
 * remain for one additional hour.
 */
const KEPT: readonly { readonly ageMs: number; readonly followed: bigint }[] = [
  { ageMs: 3 * HOUR_MS, followed: 100_000n },
  { ageMs: 26 * HOUR_MS, followed: 10_000n },
];
const NOTED_MS = Math.max(...KEPT.map(({ ageMs }) => ageMs));

interface Note {
  readonly atMs: number;
  readonly revision: bigint;
}

export interface MemberMonitorOptions {
  readonly members: EtcdMembers;
  readonly keys: Keys;
  readonly logger: Logger;
}

export class MemberMonitor {
  readonly #members: EtcdMembers;
  readonly #keys: Keys;
  readonly #logger: Logger;
  readonly #warningLog: WarningLog;
  /** The sampled revisions and their times, oldest first. */
  readonly #notes: Note[] = [];
  /** The last version that each member reported. An unreachable member cannot serve stale reads. */
  readonly #versions: (Version | undefined)[];
  #hasLinearizableReads: boolean | undefined;
  /** Settles when the first request for the versions has finished. */
  #versionsFetched: Promise<unknown> | undefined;
  #status: StoreStatus | undefined;
  #timer: NodeJS.Timeout | undefined;
  #polling: Promise<void> | undefined;
  #isClosed = false;

  constructor({ members, keys, logger }: MemberMonitorOptions) {
    this.#members = members;
    this.#keys = keys;
    this.#logger = logger;
    this.#warningLog = new WarningLog(logger, "etcd");
    this.#versions = members.endpoints.map(() => undefined);
  }

  /** Whether every member runs a release whose reads are safe for confirming leadership. */
  get hasLinearizableReads(): boolean {
    return this.#hasLinearizableReads === true;
  }

  /** Waits for the members' versions, and then calls `checkKnownReleases`. */
  async checkReleases(): Promise<void> {
    await this.#versionsFetched;
    // etcd may have been unreachable until now.
    if (this.#versions.every((version) => version === undefined)) await this.#fetchMembers();
    this.checkKnownReleases();
  }

  /** @throws OracleError TSO_STORAGE if a member runs a release that can lose committed writes. */
  checkKnownReleases(): void {
    if (this.#versions.some((version) => version !== undefined && losesWrites(version))) {
      throw new OracleError(
        "TSO_STORAGE",
        "etcd 3.5.0 to 3.5.2 can lose committed writes: update it to a later release first",
      );
    }
  }

  /** The result of the latest check, or `undefined` before the first check has finished. */
  get status(): StoreStatus | undefined {
    return this.#status;
  }

  /** Checks immediately and then periodically. The timer does not keep the process alive. */
  start(): void {
    if (this.#timer !== undefined) return;
    let sinceMs = 0;
    this.#timer = setInterval(() => {
      sinceMs = (sinceMs + UNREACHABLE_EVERY_MS) % EVERY_MS;
      const isMissing = this.#status?.members.some(({ problem }) => problem !== undefined);
      if (sinceMs === 0 || isMissing) void this.poll();
    }, UNREACHABLE_EVERY_MS).unref();
    void this.poll();
  }

  /** Stops checking. The result of a check in progress is discarded. */
  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
  }

  /** Runs one check and never rejects. Concurrent calls share the same check. */
  poll(): Promise<void> {
    this.#polling ??= this.#poll()
      .catch((error: unknown) => {
        if (this.#isClosed) return; // the connections are closed too
        this.#logger.error(
          { event: "etcd-survey-failed", error: messageOf(error) },
          "internal error while checking etcd members",
        );
      })
      .finally(() => {
        this.#polling = undefined;
      });
    return this.#polling;
  }

  async #poll(): Promise<void> {
    const nowMs = performance.now();
    const fetching = this.#fetchMembers();
    this.#versionsFetched ??= fetching;
    const members = await fetching;
    const answering = members.findIndex(({ problem }) => problem === undefined);
    const { revision, holder } = await this.#read(answering);
    const history = await this.#keptHistory(answering, { atMs: nowMs, revision });
    const leaderKey = this.#keys.leader.toString();
    if (this.#isClosed) return;
    const warnings = collectWarnings({ members, revision, history, holder, leaderKey });
    this.#status = { kind: "etcd", askedAtMs: Date.now(), members, warnings };
    this.#warningLog.report(warnings, nowMs);
  }

  async #fetchMembers(): Promise<readonly StoreMember[]> {
    // Some releases report their status only to root, and the HTTP path can be on another port.
    const [statuses, versions] = await Promise.all([
      this.#members.fetchStatuses(REQUEST_TIMEOUT_MS),
      this.#members.versions(REQUEST_TIMEOUT_MS),
    ]);
    const members = statuses.map((answer, at) => {
      const reported = answer instanceof EtcdError ? undefined : parseVersion(answer.version);
      this.#versions[at] = reported ?? versions[at] ?? this.#versions[at];
      return describeMember(this.#members.endpoints[at] ?? "", answer, this.#versions[at]);
    });
    if (!this.#isClosed) this.#chooseConfirmation();
    return members;
  }

  #chooseConfirmation(): void {
    const trusted = this.#versions.every(
      (each) => each !== undefined && hasLinearizableReads(each),
    );
    if (trusted === this.#hasLinearizableReads) return;
    this.#hasLinearizableReads = trusted;
    this.#logger.info(
      { event: "etcd-confirmation", by: trusted ? "read" : "write" },
      trusted
        ? "confirming leadership with etcd reads"
        : "confirming leadership with etcd writes: a member runs a release that can serve stale reads, or did not report its version",
    );
  }

  async #read(member: number): Promise<Pick<Findings, "revision" | "holder">> {
    if (member < 0) return { revision: 0n, holder: undefined };
    const request = rangeRequest(this.#keys.leader, { serializable: true });
    const options = { timeoutMs: REQUEST_TIMEOUT_MS, member };
    try {
      const { header, kvs } = await this.#members.call(METHODS.range, request, options);
      const holder = holderOf(kvs[0] && leaderCodec.decode(kvs[0].value));
      return { revision: header?.revision ?? 0n, holder };
    } catch {
      return { revision: 0n, holder: undefined }; // the election reports errors with this key
    }
  }

  async #keptHistory(member: number, now: Note): Promise<KeptHistory | undefined> {
    if (now.revision === 0n) return undefined;
    const last = this.#notes.at(-1);
    if (last === undefined || now.atMs - last.atMs >= NOTE_EVERY_MS) this.#notes.push(now);
    const needed = this.#notes.findLastIndex(({ atMs }) => now.atMs - atMs >= NOTED_MS);
    if (needed > 0) this.#notes.splice(0, needed);
    for (const { ageMs, followed } of KEPT) {
      const old = this.#notes.findLast(({ atMs }) => now.atMs - atMs >= ageMs);
      if (old === undefined || now.revision - old.revision < followed) continue;
      if (await this.#isReadable(member, old.revision)) {
        return {
          revision: old.revision,
          ageMs: now.atMs - old.atMs,
          followed: now.revision - old.revision,
        };
      }
    }
    return undefined;
  }

  async #isReadable(member: number, revision: bigint): Promise<boolean> {
    const request = rangeRequest(this.#keys.fence, {
      revision,
      serializable: true,
      keysOnly: true,
    });
    return this.#members
      .call(METHODS.range, request, { timeoutMs: REQUEST_TIMEOUT_MS, member })
      .then(
        () => true,
        () => false,
      );
  }
}

function describeMember(
  endpoint: string,
  answer: StatusResponse | EtcdError,
  version: Version | undefined,
): StoreMember {
  const nothing = {
    endpoint,
    problem: undefined,
    version: version?.join("."),
    leads: undefined,
    sizeBytes: undefined,
    usedBytes: undefined,
    quotaBytes: undefined,
    isQuotaAssumed: false,
    alarms: [],
  };
  if (answer instanceof EtcdError) {
    const lacksPermission = answer.fate === "refused" && !answer.isTransient;
    const problem = answer.message.replace(`etcd at ${endpoint}: `, "");
    return lacksPermission ? nothing : { ...nothing, problem };
  }
  const { header, leader, dbSize, dbSizeInUse, dbSizeQuota, errors } = answer;
  return {
    ...nothing,
    version: answer.version,
    leads: leader === header?.memberId,
    sizeBytes: Number(dbSize),
    usedBytes: Number(dbSizeInUse),
    quotaBytes: dbSizeQuota > 0n ? Number(dbSizeQuota) : QUOTA_BYTES,
    isQuotaAssumed: dbSizeQuota === 0n,
    alarms: errors.flatMap((each) => /alarm:(\w+)/.exec(each)?.[1] ?? []),
  };
}
