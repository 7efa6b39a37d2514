/** Reads and imports an oracle's state in PostgreSQL without running a server. */
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { OracleError } from "../../../lib/base/errors.ts";
import { failpoint, failpointsArmed } from "../../../lib/base/failpoints.ts";
import { silentLogger } from "../../../lib/base/logger.ts";
import { importChanges } from "../../../oracle/rules/import.ts";
import { type OracleChange, OracleTables } from "../../../oracle/rules/state.ts";
import type { StoreStatus } from "../../../oracle/store-status.ts";
import {
  type Created,
  createIncompleteError,
  type Holder,
  type MergeOptions,
  type StoreAdministration,
  type StoreContents,
} from "../shared/administration.ts";
import { findStateFaults, limitFaults } from "../shared/audit.ts";
import type { DamagedValue } from "../shared/checksums.ts";
import { acceptedHead } from "../shared/head.ts";
import { adviseRecovery } from "../shared/history.ts";
import { inferHead } from "../shared/lost-head.ts";
import type { ItemWrite } from "../shared/writes.ts";
import { Connections } from "./connections.ts";
import { beginWrite, StoreDatabase } from "./database.ts";
import { BEAT_MS, beginEpoch } from "./election.ts";
import { describeMove } from "./home.ts";
import { Items, KEYS } from "./items.ts";
import { DatabaseMonitor } from "./monitor.ts";
import { type PostgresAccess, resolveSchema } from "./options.ts";
import { namesIn } from "./schema.ts";
import { type HeadRow, IMPORTING, isMissingTable, type Statements } from "./statements.ts";

/** A leader that writes no heartbeat for this long, in ms, is considered to have stopped. */
const SILENCE_MS = 3_000;
/** The number of changes per statement of an import, and the timeout of one in ms. */
const CHUNK = { changes: 5_000, ms: 60_000 };

/** @throws OracleError TSO_INVALID_OPTION */
export function openPostgres(access: PostgresAccess): StoreAdministration {
  return new OracleInPostgres(access);
}

class OracleInPostgres implements StoreAdministration {
  readonly name: string;
  readonly #connections: Connections;
  readonly #database: StoreDatabase;
  readonly #monitor: DatabaseMonitor;

  constructor(access: PostgresAccess) {
    const schema = resolveSchema(access.schema);
    const connections = new Connections(access);
    this.name = `PostgreSQL ${connections.description}, schema ${schema}`;
    this.#connections = connections;
    this.#database = new StoreDatabase(connections, namesIn(schema), silentLogger);
    this.#monitor = new DatabaseMonitor({
      connections,
      schema,
      allowUnsafeSettings: access.allowUnsafeSettings === true,
      losslessFailover: false,
      logger: silentLogger,
    });
  }

  async read(): Promise<StoreContents> {
    const { head, items } = this.#database.names;
    const statements = await this.#database.statements();
    try {
      const { holder } = await this.#findHolder(statements);
      // The lock precedes the snapshot, so that the guard sees the policies that are in force.
      const begin = `begin isolation level repeatable read read only;
        lock ${head}, ${items} in access share mode`;
      return await this.#connections.transaction(begin, async (session) => ({
        holder,
        ...(await audit(statements.within(session), holder)),
      }));
    } catch (error) {
      if (!isMissingTable(error)) throw error;
      await this.#database.refuseLoneTable();
      const tables = new OracleTables();
      return {
        exists: false,
        holder: { type: "none" },
        head: undefined,
        tables,
        faults: [],
        damagedSequences: [],
      };
    }
  }

  async status(): Promise<StoreStatus | undefined> {
    await this.#monitor.poll();
    return this.#monitor.status;
  }

  async create(changes: readonly OracleChange[]): Promise<Created> {
    await this.#monitor.checkSettings();
    await this.#database.refuseLoneTable();
    await this.#database.createTables();
    const statements = await this.#database.statements();
    const row = await statements.read();
    if (row?.blocked === IMPORTING) return "importing";
    if (row === undefined || row.head !== undefined || row.blocked !== undefined) return "occupied";
    if (row.damage !== undefined || (await statements.hasItems())) return "occupied";
    const head = { ...beginEpoch(undefined), changes };
    const place = await statements.takeOver(row, { head, token: randomUUID(), leader: undefined });
    return place === undefined ? "occupied" : "created";
  }

  async block(): Promise<boolean> {
    const statements = await this.#database.statements();
    const { holder, row } = await this.#findHolder(statements);
    if (holder.type !== "none" || row === undefined) return false;
    return (await statements.blockForImport(row)) !== undefined;
  }

  async unblock(): Promise<void> {
    await (await this.#database.statements()).unblock();
  }

  /**
   * The import is one transaction. An earlier one blocks the servers, so that they do not serve the
   * state that an interrupted import was meant to replace.
   */
  async merge(
    imported: OracleTables,
    { restoredAtMs }: MergeOptions,
  ): Promise<readonly OracleChange[]> {
    await this.#monitor.checkSettings();
    await this.#database.createTables();
    const statements = await this.#database.statements();
    const { holder, row: found } = await this.#findHolder(statements);
    if (holder.type === "server") {
      throw locked(
        `the server at ${holder.endpoint} is using ${this.name}: first stop all servers that use it, including standby servers`,
      );
    }
    if (holder.type === "rollback" && restoredAtMs === undefined) {
      throw locked(`${holder.reason}. ${adviseRecovery(this.#database.flags)}`);
    }
    if (found?.damage !== undefined && restoredAtMs === undefined) throw found.damage;
    if (found === undefined) await statements.block(NO_ROW);
    const isFree = found !== undefined && holder.type === "none";
    const row = await (isFree ? statements.blockForImport(found) : (found ?? statements.read()));
    if (row === undefined) throw locked(CONCURRENT);
    try {
      if (failpointsArmed()) await failpoint("store-import/blocked");
      return await this.#connections.transaction(beginWrite(CHUNK.ms), (session) =>
        mergeInto(statements.within(session), row, imported, restoredAtMs),
      );
    } catch (error) {
      if (!(error instanceof OracleError)) throw createIncompleteError(error);
      // A repetition would be refused too, so the servers get their unchanged state back.
      if (isFree) await statements.unblock();
      throw error;
    }
  }

  async close(): Promise<void> {
    this.#monitor.close();
    this.#connections.close();
  }

  /** Waits for a heartbeat, because a leader that has crashed is still named in the row. */
  async #findHolder(
    statements: Statements,
  ): Promise<{ readonly holder: Holder; readonly row: HeadRow | undefined }> {
    const first = await statements.read();
    const endsAt = performance.now() + SILENCE_MS;
    let row = first;
    for (; row?.leader !== undefined; row = await statements.read()) {
      if (row.beat !== first?.beat) {
        return { row, holder: { type: "server", endpoint: row.leader } };
      }
      if (performance.now() > endsAt) break;
      await delay(BEAT_MS / 2);
    }
    return { row, holder: findBlocker(row) };
  }
}

/** An import must not hide a rollback that has happened since it was interrupted. */
function findBlocker(row: HeadRow | undefined): Holder {
  if (row === undefined) return { type: "rollback", reason: NO_ROW };
  const isImporting = row.blocked === IMPORTING;
  const reason = (isImporting ? undefined : row.blocked) ?? describeMove(row, false);
  if (reason !== undefined) return { type: "rollback", reason };
  return { type: isImporting ? "import" : "none" };
}

const CONCURRENT = "a server or another import started at the same time";
const NO_ROW = "the row in the table head is missing";
/** An epoch begins before the first item is written, so no server or import leaves this behind. */
const NO_STATE =
  "the table items has rows, but the table head has no state. If a dump was loaded while a server was running, stop all servers, drop the schema, and load the dump again";

async function audit(
  statements: Statements,
  holder: Holder,
): Promise<Omit<StoreContents, "holder">> {
  const row = await statements.read();
  const faults: string[] = [];
  const damagedSequences: string[] = [];
  const onDamaged = (key: Buffer, { reason }: DamagedValue): void => {
    faults.push(`${JSON.stringify(key.toString())} cannot be read: ${reason}`);
    const sequence = KEYS.findSequence(key);
    if (sequence !== undefined) damagedSequences.push(sequence);
  };
  const head = row?.head;
  const tables = await new Items().load(head, statements.readItems(row?.token), { onDamaged });
  if (head !== undefined) {
    faults.push(...findStateFaults(tables, head));
  } else if (row?.damage !== undefined) {
    faults.unshift(`the head cannot be read: ${row.damage.reason}`);
  } else if (await statements.hasItems()) {
    faults.unshift(NO_STATE);
  }
  const exists = head !== undefined || row?.damage !== undefined || holder.type !== "none";
  return { exists, head, tables, faults: limitFaults(faults), damagedSequences };
}

async function mergeInto(
  statements: Statements,
  row: HeadRow,
  imported: OracleTables,
  restoredAtMs: number | undefined,
): Promise<readonly OracleChange[]> {
  const begun = beginEpoch(row.head, restoredAtMs);
  const head = restoredAtMs === undefined ? begun : acceptedHead(row.head, begun);
  const token = randomUUID();
  let place = await statements.takeOver(row, { head, token, leader: undefined });
  if (place === undefined) throw locked(CONCURRENT);
  const items = new Items();
  const removals: ItemWrite[] = [];
  const remove = (key: Buffer) => removals.push({ key, value: undefined });
  const onDamaged = restoredAtMs === undefined ? undefined : remove;
  const current = await items.load(head, statements.readItems(token), { onDamaged });
  if (removals.length > 0) await statements.commit(token, place, removals, CHUNK.ms);
  const inferred = row.head === undefined ? inferHead(current) : [];
  for (const change of inferred) current.change(change);
  // The imported fence is skipped, because in a shared store epochs come from the election.
  const changes = inferred.concat(
    importChanges(current, imported).filter(({ type }) => type !== "fence"),
  );
  for (let at = 0; at < changes.length; at += CHUNK.changes) {
    const plan = items.plan(changes.slice(at, at + CHUNK.changes), place.head);
    // The transaction holds the row's lock, so the token cannot change.
    place = { ...place, head: { ...place.head, changes: plan.inHead } };
    await statements.commit(token, place, plan.items, CHUNK.ms);
    plan.onCommitted();
    if (failpointsArmed()) await failpoint("store-import/written");
  }
  return changes;
}

function locked(message: string): OracleError {
  return new OracleError("TSO_LOCKED", message);
}
