/**
 * Reverts a command: reads the earlier rows, rehearses on a copy of the tables, and sends batches.
 */
import { inspect } from "node:util";
import { messageOf, OracleError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { CALL_OPTIONS, type CallLimits, callLimits } from "../../client/limits.ts";
import { guardStorage } from "../../disk/storage-error.ts";
import { counted } from "../../format.ts";
import {
  checkVersion,
  classify,
  encodeRevert,
  type Group,
  OUTCOMES,
  REVERT_COMMAND,
  restoreGroup,
  type Undo,
} from "../../machine/built-ins/revert.ts";
import type { Definition } from "../../machine/definition.ts";
import { encodeValue } from "../../machine/encoding/values.ts";
import { BUILT_IN_BYTES_MAX } from "../../machine/entries.ts";
import { type Cursor, formatCursor, parseCursor } from "../../machine/feed.ts";
import { NotReady } from "../../machine/tables/indexes.ts";
import { measureGrowth } from "../../machine/tables/quota.ts";
import { cloneTables } from "../../machine/tables/rows.ts";
import { Scope } from "../../machine/tables/scope.ts";
import type { PeerTimers } from "../../timers.ts";
import { describeHang, type QueuedDisk } from "../archive/queued-disk.ts";
import type { Pace, Reads } from "../calls/reads.ts";
import type { Members } from "../members/members.ts";
import type { Memory } from "../members/memory.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import { openStoredFeed } from "../replica/stored-feed.ts";
import { findChange, readUndos } from "./history.ts";
import { findBlockers, groupRows } from "./order.ts";
import {
  addOutcomes,
  createResult,
  type RevertOptions,
  type RevertResult,
  refuseConflicts,
  refuseGaps,
} from "./result.ts";

export interface RevertsParts {
  readonly archive: { readonly directory: string } | undefined;
  readonly archiveDisk: QueuedDisk;
  readonly members: Members;
  readonly memory: Memory;
  readonly reads: Reads;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  /** The time limit of one read or batch, in ms. */
  readonly deadlineMs: number;
}

/** A running machine, as a revert uses it. */
export interface RevertibleMachine {
  readonly machine: DefinedMachine;
  callBuiltIn(command: string, input: Uint8Array, limits: CallLimits): Promise<unknown>;
}

interface Request extends RevertOptions {
  readonly hosted: RevertibleMachine;
  readonly cursor: Cursor;
  readonly archive: string;
  readonly limits: CallLimits;
  readonly pace: Pace;
}

type Batch = readonly Group[];

const LIMITS: CallLimits = { deadlineMs: 600_000, signal: undefined };
const SWITCHES = { dryRun: true, skipConflicts: true, acceptGaps: true };
const OPTIONS = Object.keys({ ...SWITCHES, archive: true, ...CALL_OPTIONS });
/**
 * The size of a batch, which is small because other calls wait while it runs. A group is never
 * split.
 */
const BATCH = { rows: 500, bytes: 128 * 1024 };
/** The maximum size that the encoding adds to each row of a batch. */
const FRAMING_BYTES = 32;

export class Reverts {
  readonly #parts: RevertsParts;
  #isRunning = false;

  constructor(parts: RevertsParts) {
    this.#parts = parts;
  }

  /** See `AppNode.revert`. */
  async revert(hosted: RevertibleMachine, given: string, options: RevertOptions = {}) {
    const { reads, timers, deadlineMs } = this.#parts;
    checkOptions(options);
    const limits = callLimits(options, LIMITS);
    const cursor = parseCursor(given);
    if (cursor === undefined) throw invalid("the cursor", given, "that of a change");
    const archive = options.archive ?? this.#parts.archive?.directory;
    if (typeof archive !== "string" || archive === "") {
      throw invalid("archive", archive, "a directory, unless startNode has the option archive");
    }
    if (this.#isRunning) {
      throw new OracleError("TSO_OVERLOADED", "this node is already running a revert");
    }
    const hang = describeHang(this.#parts.archiveDisk);
    if (hang !== undefined) throw new OracleError("TSO_STORAGE", `cannot revert: ${hang}`);
    const late = new AbortController();
    const stopTimer = timers.after(limits.deadlineMs, () =>
      late.abort(new OracleError("TSO_DEADLINE", `the revert took over ${limits.deadlineMs} ms`)),
    );
    const signal = limits.signal ? AbortSignal.any([late.signal, limits.signal]) : late.signal;
    const pace = reads.createPace(signal);
    this.#isRunning = true;
    try {
      const request = { ...options, hosted, cursor, archive, pace };
      return await this.#run({ ...request, limits: { deadlineMs, signal } });
    } finally {
      this.#isRunning = false;
      stopTimer();
      late.abort(); // This removes the listeners of `signal`.
    }
  }

  async #run(request: Request): Promise<RevertResult> {
    const { machine } = request.hosted;
    const { item, version, undos } = await this.#readArchive(request);
    checkVersion(version, machine.activeDefinition);
    const empty = createResult(item);
    if (item.numbers.length > 0 && !request.acceptGaps && !request.dryRun) throw refuseGaps(empty);
    const { batches, expected } = await this.#rehearse(request, undos, empty);
    if (request.dryRun) return expected;
    if (expected.conflictCount > 0 && !request.skipConflicts) throw refuseConflicts(expected);
    let result = empty;
    try {
      for (const batch of batches) result = await this.#send(request, version, batch, result);
      return result;
    } catch (error) {
      if (result.restored === 0) throw error;
      // Every other code would promise that nothing has taken effect.
      const detail = `${error instanceof OracleError ? error.detail : messageOf(error)}. The revert had already restored ${counted(result.restored, "row")}, and is safe to repeat`;
      throw new OracleError("TSO_OUTCOME_UNKNOWN", detail, { cause: error });
    } finally {
      const { restored, conflictCount } = result;
      const cursor = formatCursor(request.cursor);
      this.#parts.logger.info(
        { event: "reverted", machine: machine.name, cursor, restored, conflictCount },
        `restored ${restored} of the ${counted(undos.size, "row")} that ${item.command} had changed`,
      );
    }
  }

  async #readArchive({ hosted: { machine }, cursor, archive: root, limits, pace }: Request) {
    const { members, reads, timers, archiveDisk: disk } = this.#parts;
    const open = () => {
      // A node that has just started may not have heard from every member yet, so this waits.
      const lacking = members.withoutBuiltIns(machine.state);
      if (lacking.length > 0) {
        const detail = `node ${lacking.join(", ")} must first be started with a release of tsoracle that can revert`;
        throw new NotReady(detail);
      }
      const { rows, seed } = openStoredFeed(machine);
      const { clusterId } = members.log.status();
      return { name: machine.name, clusterId, seed, feed: rows.clone() };
    };
    const present = await reads.startLoop(open, limits);
    const source = { disk, root, timers, pace };
    const read = async () => {
      const located = await findChange(source, present, cursor);
      const { item } = located;
      if (item.type === "command") {
        return { item, ...(await readUndos(source, located, item.writes)) };
      }
      throw new OracleError(
        "TSO_COMMAND_REFUSED",
        `change ${formatCursor(cursor)} is the migration to version ${item.version}, which cannot be reverted. Restore the archive to that point instead`,
        { refusal: { code: "migrated" } },
      );
    };
    // The volume may hang, so the deadline must not wait for it.
    return Promise.race([guardStorage(root, read), rejectOnAbort(limits.signal)]).catch(
      (error: unknown) => {
        limits.signal?.throwIfAborted(); // The caller's reason is not a failure of the storage.
        throw error;
      },
    );
  }

  /** @throws OracleError TSO_LIMIT_REACHED */
  async #rehearse(request: Request, undos: ReadonlyMap<string, Undo>, empty: RevertResult) {
    const { hosted, limits, pace } = request;
    const { machine } = hosted;
    const capture = () => ({
      tables: cloneTables(machine.state.tables),
      indexes: machine.state.catalog.indexes,
      definition: machine.activeDefinition,
    });
    const { tables, indexes, definition } = await this.#parts.reads.startLoop(capture, limits);
    const scope = new Scope(tables, { write: () => undefined }, indexes);
    const listBlockers = (undo: Undo) =>
      classify(scope, undo, definition) === "restored" ? findBlockers(scope, indexes, undo) : [];
    const batches: Batch[] = [];
    let expected = empty;
    for (const batch of splitBatches(await groupRows(undos, listBlockers, pace), definition)) {
      const outcomes = batch.flatMap((group) => restoreGroup(scope, group, definition));
      expected = addOutcomes(expected, batch, outcomes, machine.definition);
      const full = this.#parts.memory.createQuota()(measureGrowth(tables, scope.changed));
      if (full !== undefined) throw new OracleError(full.code, `cannot revert: ${full.detail}`);
      batches.push(batch);
      await pace();
    }
    return { batches, expected };
  }

  async #send(request: Request, version: number, groups: Batch, before: RevertResult) {
    const { hosted, limits, pace, skipConflicts = false } = request;
    const add = (codes: unknown): RevertResult => {
      const outcomes = Array.from(codes as Uint8Array, (code) => OUTCOMES[code]);
      return addOutcomes(before, groups, outcomes, hosted.machine.definition);
    };
    await pace();
    const input = encodeRevert({ version, skipConflicts, groups });
    try {
      return add(await hosted.callBuiltIn(REVERT_COMMAND, input, limits));
    } catch (error) {
      const refusal = error instanceof OracleError ? error.refusal : undefined;
      throw refusal?.code === "conflicts" ? refuseConflicts(add(refusal.data)) : error;
    }
  }
}

function rejectOnAbort(signal: AbortSignal | undefined): Promise<never> {
  return new Promise((_, reject) => {
    signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
  });
}

function* splitBatches(groups: readonly Group[], definition: Definition): Generator<Batch> {
  const measure = ({ table, key, row = "", left }: Undo) =>
    FRAMING_BYTES + table.length + encodeValue("a key", key).length + row.length + left.length;
  let batch: Group[] = [];
  let total = { rows: 0, bytes: 0 };
  for (const group of groups) {
    const bytes = group.reduce((sum, undo) => sum + measure(undo), 0);
    if (bytes > BUILT_IN_BYTES_MAX) {
      throw new OracleError(
        "TSO_LIMIT_REACHED",
        `cannot revert: ${group.length} rows of table ${definition.findTable(group[0]?.table ?? "")} exchange unique values in a cycle, and need ${bytes} bytes in one batch, but the limit is ${BUILT_IN_BYTES_MAX}`,
      );
    }
    total = { rows: total.rows + group.length, bytes: total.bytes + bytes };
    if (batch.length > 0 && (total.rows > BATCH.rows || total.bytes > BATCH.bytes)) {
      yield batch;
      batch = [];
      total = { rows: group.length, bytes };
    }
    batch.push(group);
  }
  if (batch.length > 0) yield batch;
}

/**
 * Rejects unknown options. A mere warning about a misspelt `dryRun` would come after the rows have
 * been written.
 */
function checkOptions(options: RevertOptions): void {
  if (typeof options !== "object" || options === null) {
    throw invalid("the third argument", options, "options such as { dryRun: true }");
  }
  for (const [name, value] of Object.entries(options)) {
    if (!OPTIONS.includes(name)) throw invalid("an option", name, `one of ${OPTIONS.join(", ")}`);
    if (name in SWITCHES && value !== undefined && typeof value !== "boolean") {
      throw invalid(name, value, "true or false");
    }
  }
}

function invalid(name: string, value: unknown, expected: string): OracleError {
  const detail = `cannot revert: ${name} is ${inspect(value).slice(0, 200)}, but must be ${expected}`;
  return new OracleError("TSO_INVALID_ARGUMENT", detail);
}
