/** Checks the database every minute in the background, and collects warnings for operators. */

import { invalidOption, messageOf } from "../../../lib/base/errors.ts";
import type { Logger } from "../../../lib/base/logger.ts";
import { formatCount } from "../../../lib/platform/format.ts";
import type { StoreStatus, StoreWarning } from "../../../oracle/store-status.ts";
import { WarningLog } from "../shared/warning-log.ts";
import { checkPg } from "./connection.ts";
import type { Connections } from "./connections.ts";

export interface DatabaseMonitorOptions {
  readonly connections: Connections;
  readonly schema: string;
  readonly allowUnsafeSettings: boolean;
  readonly losslessFailover: boolean;
  readonly logger: Logger;
}

const EVERY_MS = 60_000;
/** A snapshot is reported if two checks in a row find it, and this many transactions followed it. */
const OLD_SNAPSHOT_TRANSACTIONS = 5_000;

interface Settings {
  readonly version: string;
  readonly fsync: string;
  readonly fullPageWrites: string;
  readonly standbyNames: string;
  readonly unlogged: string | null;
}

const TABLES = `pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
  where n.nspname = $1 and c.relname in ('head', 'items')`;

const SETTINGS = `select split_part(current_setting('server_version'), ' ', 1) as version,
  current_setting('fsync') as fsync, current_setting('full_page_writes') as "fullPageWrites",
  current_setting('synchronous_standby_names') as "standbyNames",
  (select string_agg(c.oid::regclass::text, ' and ' order by c.relname)
    from ${TABLES} and c.relpersistence <> 'p') as unlogged`;

interface Usage {
  readonly sizeBytes: string | null;
  /** The holder of the oldest snapshot, its transaction ID, and the number of later transactions. */
  readonly holder: string | null;
  readonly xid: string | null;
  readonly age: number | null;
}

/**
 * An ordinary role sees the transaction IDs of other sessions, but not their times. A transaction
 * that has written holds back the snapshots of all databases, so it is named before its victims.
 */
const USAGE = `select (select sum(pg_total_relation_size(c.oid)) from ${TABLES}) as "sizeBytes", o.*
  from (select) one left join (
    select holder, xid::text, age(xid) from (
      select 1, 'the session with pid ' || pid, backend_xid from pg_stat_activity
      union all select 2, 'the prepared transaction ' || gid, transaction from pg_prepared_xacts
      union all select 3, 'the replication slot ' || slot_name, xmin from pg_replication_slots
      union all select 4, 'the session with pid ' || pid, backend_xmin from pg_stat_activity
        where coalesce(datname = current_database(), true)
          and pid not in (select pid from pg_stat_progress_vacuum)
    ) held (rank, holder, xid) where xid is not null order by age(xid) desc, rank limit 1
  ) o on true`;

export class DatabaseMonitor {
  readonly #options: DatabaseMonitorOptions;
  readonly #warningLog: WarningLog;
  /** The warnings of the latest successful check. They remain while the database is unreachable. */
  #warnings: readonly StoreWarning[] = [];
  #oldestXid: string | null = null;
  #status: StoreStatus | undefined;
  #timer: NodeJS.Timeout | undefined;
  #polling: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: DatabaseMonitorOptions) {
    this.#options = options;
    this.#warningLog = new WarningLog(options.logger, "postgres");
  }

  /** The result of the latest check, or `undefined` before the first check has finished. */
  get status(): StoreStatus | undefined {
    return this.#status;
  }

  /**
   * @throws OracleError TSO_INVALID_OPTION if `pg` is not installed, or if a crash could lose
   * commits and that is not allowed.
   * @throws PostgresError if the database cannot be queried.
   */
  async checkSettings(): Promise<void> {
    await checkPg();
    const unsafe = this.#describeUnsafe(await this.#fetch<Settings>(SETTINGS));
    if (unsafe !== undefined && !this.#options.allowUnsafeSettings) {
      throw invalidOption(
        `${unsafe.problem}. ${unsafe.advice} If the storage is durable by other means, set allowUnsafeSettings (--postgres-allow-unsafe-settings)`,
      );
    }
  }

  /** Checks immediately and then every minute. The timer does not keep the process alive. */
  start(): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = setInterval(() => void this.poll(), EVERY_MS).unref();
    void this.poll();
  }

  /** Stops checking. The result of a check in progress is discarded. */
  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
  }

  /** Runs one check and never rejects. Concurrent calls share the same check. */
  poll(): Promise<void> {
    this.#polling ??= this.#poll().finally(() => {
      this.#polling = undefined;
    });
    return this.#polling;
  }

  async #poll(): Promise<void> {
    let settings: Settings | undefined;
    let usage: Usage | undefined;
    let problem: string | undefined;
    try {
      settings = await this.#fetch<Settings>(SETTINGS);
      // Access to the statistics may be revoked, and a lock on a table blocks reading its size.
      usage = await this.#fetch<Usage>(USAGE).catch(() => undefined);
      this.#warnings = this.#collectWarnings(settings, usage);
      this.#oldestXid = usage?.xid ?? null;
    } catch (error) {
      problem = messageOf(error);
    }
    if (this.#isClosed) return;
    const { endpoint } = this.#options.connections;
    const warnings = [...this.#warnings];
    if (problem !== undefined) {
      warnings.unshift({
        severity: "urgent",
        about: "members",
        members: [endpoint],
        problem: `the database cannot be used: ${problem}`,
        advice: "Check that the primary is running and reachable, and that it accepts the login.",
      });
    }
    const member = {
      endpoint,
      problem: problem?.replace(`PostgreSQL at ${endpoint}: `, ""),
      version: settings?.version,
      leads: settings && true,
      sizeBytes: usage?.sizeBytes ? Number(usage.sizeBytes) : undefined,
      usedBytes: undefined,
      quotaBytes: undefined,
      isQuotaAssumed: false,
      alarms: [],
    };
    this.#status = { kind: "postgres", askedAtMs: Date.now(), members: [member], warnings };
    this.#warningLog.report(warnings, performance.now());
  }

  async #fetch<Row>(text: string): Promise<Row> {
    const [row] = await this.#options.connections.query<Row>(text, [this.#options.schema]);
    if (row === undefined) {
      throw new Error("PostgreSQL returned no row for a check of its settings");
    }
    return row;
  }

  /** Returns the warnings, most urgent first. */
  #collectWarnings(settings: Settings, usage: Usage | undefined): readonly StoreWarning[] {
    const { connections, allowUnsafeSettings, losslessFailover } = this.#options;
    const members = [connections.endpoint];
    const warnings: StoreWarning[] = [];
    if (losslessFailover && settings.standbyNames.trim() === "") {
      warnings.push({
        severity: "urgent",
        about: "failover",
        members,
        problem:
          "failovers are declared lossless, but synchronous_standby_names is empty, so numbers may be granted twice after a failover",
        advice:
          "Configure a synchronous standby, or remove losslessFailover (--postgres-lossless-failover).",
      });
    }
    const unsafe = this.#describeUnsafe(settings);
    if (unsafe !== undefined) {
      const severity = allowUnsafeSettings ? "warning" : "urgent";
      warnings.push({ severity, about: "unsafe-settings", members, ...unsafe });
    }
    if (settings.fullPageWrites === "off") {
      warnings.push({
        severity: "warning",
        about: "full-page-writes",
        members,
        problem: "PostgreSQL has full_page_writes = off, so a power failure can corrupt its tables",
        advice: "Set full_page_writes = on, unless the storage never writes part of a page.",
      });
    }
    if (usage?.age && usage.age >= OLD_SNAPSHOT_TRANSACTIONS && usage.xid === this.#oldestXid) {
      warnings.push({
        severity: "warning",
        about: "old-snapshot",
        members,
        problem: `${usage.holder} holds a snapshot that is ${formatCount(usage.age)} transactions old, so PostgreSQL cannot remove old row versions and commits become slower`,
        advice:
          "End that transaction. Long queries and dumps have no effect if the oracle has a separate database.",
      });
    }
    return warnings;
  }

  #describeUnsafe({
    fsync,
    unlogged,
  }: Settings): Pick<StoreWarning, "problem" | "advice"> | undefined {
    const causes = [
      ...(fsync === "off" ? [["fsync = off", "Set fsync = on."]] : []),
      ...(unlogged ? [[`unlogged tables (${unlogged})`, "Run ALTER TABLE ... SET LOGGED."]] : []),
    ];
    if (causes.length === 0) return undefined;
    return {
      problem: `PostgreSQL at ${this.#options.connections.endpoint} has ${causes.map(([cause]) => cause).join(" and ")}, so numbers may be granted twice after a crash`,
      advice: causes.map(([, advice]) => advice).join(" "),
    };
  }
}
