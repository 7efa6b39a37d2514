/** Applies an archive to a backup, in memory. It needs none of the application's code. */
import { join } from "node:path";
import { OracleError } from "../../base/errors.ts";
import { type Disk, listIfExists } from "../../disk/disk.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { guardStorage } from "../../disk/storage-error.ts";
import { counted, isoTime } from "../../format.ts";
import { applyCatalog, applyCommand } from "../../machine/apply.ts";
import { listConsumers, restoreConsumer } from "../../machine/built-ins/cursors.ts";
import {
  type CommandItem,
  type Cursor,
  findHead,
  formatCursor,
  hasCursor,
  itemCodec,
  readNewest,
} from "../../machine/feed.ts";
import { encodeState, type MachineState, openRows } from "../../machine/state.ts";
import { FEED_TABLE, type StoredIndex } from "../../machine/tables/catalog.ts";
import { checkIndexable, decodeRow } from "../../machine/tables/indexes.ts";
import { Rows } from "../../machine/tables/rows.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import type { ApplicationBackup } from "../../recovery/restore-application.ts";
import { TableReader } from "../../recovery/state/table-reader.ts";
import { HeapGuard } from "../process/heap-guard.ts";
import { BASES_FOLDER, type Base, listBases, readBaseBackup, toBasePath } from "./bases.ts";
import { type Chain, listDirectory, openBaseChain, readChain, refuseArchive } from "./chain.ts";
import { ArchivedNumbers } from "./numbers.ts";
import { chooseBase, findCut, type Point } from "./points.ts";

export interface ReplayOptions {
  /** A backup of the user's choice. Without it, the archive's own base for `until` is used. */
  readonly backup?: (ApplicationBackup & { readonly exportedAtMs?: number }) | undefined;
  /** The point to restore. @defaultValue the end of the archive */
  readonly until?: Point | undefined;
  /** The base to use instead of the one for `until`. */
  readonly base?: Base | undefined;
  /** Whether the result is only inspected. Its sequences are then not safe to restore. */
  readonly isReadOnly?: boolean | undefined;
  readonly disk?: Disk | undefined;
}

export interface ReplayedBackup extends ApplicationBackup {
  /** The machines to which the archive was applied. All others are as in the backup. */
  readonly states: ReadonlyMap<string, MachineState>;
  /** The `tx.now` of the newest command that was applied, or 0. */
  readonly lastCommandMs: number;
}

/**
 * Returns the state of all machines at one point. Its sequences continue after every number in the
 * archive, including those of the changes that were left out.
 * @param options the sequences in the `tables` of its `backup` are advanced
 * @throws OracleError TSO_WRONG_FORMAT if the archive does not continue the backup,
 * TSO_INVALID_ARGUMENT if it does not cover `until`, TSO_LIMIT_REACHED if the heap is too small, or
 * TSO_STORAGE
 */
export function applyArchive(root: string, options: ReplayOptions = {}): Promise<ReplayedBackup> {
  return guardStorage(root, () => new ArchiveReplay(root, options).run(options.backup));
}

class ArchiveReplay {
  readonly #root: string;
  readonly #disk: Disk;
  readonly #until: Point;
  readonly #guard = new HeapGuard("tool");
  readonly #lines: string[] = [];
  /** The warnings for the report. They form a set, because a chain is read more than once. */
  readonly #warnings = new Set<string>();
  readonly #numbers = new ArchivedNumbers();
  readonly #base: Base | undefined;
  readonly #isReadOnly: boolean;
  #lastCommandMs = 0;

  constructor(root: string, options: ReplayOptions) {
    const { disk = nodeDisk, until = { type: "end" }, base, isReadOnly = false } = options;
    this.#base = base;
    this.#isReadOnly = isReadOnly;
    this.#root = root;
    this.#disk = disk;
    this.#until = until;
  }

  async run(given: ReplayOptions["backup"]): Promise<ReplayedBackup> {
    const { bases, unreadable } = await listBases(this.#disk, this.#root);
    const { base, backup } = await this.#openBackup(given, bases, unreadable);
    const { tables, application } = backup;
    const listed = [
      ...application.machines.keys(),
      ...bases.flatMap(({ machines }) => machines.map(({ name }) => name)),
      ...(await listIfExists(this.#disk, this.#root)),
    ];
    const names = [...new Set(listed)].filter((name) => name !== BASES_FOLDER);
    const opened = new Map<string, { readonly state: MachineState; readonly chain: Chain }>();
    for (const name of names) {
      const machine = await this.#openMachine(name, backup, base);
      if (machine !== undefined) opened.set(name, machine);
    }
    if (opened.size === 0 && base === undefined) {
      throw refuseArchive(
        this.#root,
        "it has no files named MACHINE/*.changes. Specify the directory that was passed to node.archive",
      );
    }
    const chains = [...opened.values()].map(({ chain }) => chain);
    const cut = await findCut(chains, this.#until, base !== undefined);
    const machines = new Map(application.machines);
    for (const [name, { state, chain }] of opened) {
      await this.#applyChain(chain, state, cut);
      this.#dropBrokenIndexes(name, state);
      if (!this.#isReadOnly) this.#moveConsumers(name, state, base);
      const view = { chunks: () => encodeState(state), release: () => undefined };
      machines.set(name, { capture: () => view });
    }
    const notes = { lines: this.#lines, warnings: this.#warnings };
    if (!this.#isReadOnly) this.#numbers.advanceSequences(tables, notes);
    if (!this.#isReadOnly && (base !== undefined || this.#until.type !== "end")) {
      const rest = { disk: this.#disk, root: this.#root, names, bases, base };
      await this.#numbers.reserveRest(tables, rest, notes);
    }
    const { highWater, unrecorded } = this.#numbers;
    return {
      tables,
      application: { ...application, machines },
      lastCommandMs: this.#lastCommandMs,
      archived: { highWater, unrecorded, lines: this.#lines, warnings: [...this.#warnings] },
      states: new Map([...opened].map(([name, { state }]) => [name, state])),
    };
  }

  async #openBackup(
    given: ReplayOptions["backup"],
    bases: readonly Base[],
    unreadable: readonly string[],
  ): Promise<{ readonly base: Base | undefined; readonly backup: ApplicationBackup }> {
    const until = this.#until;
    if (given !== undefined) {
      if (given.exportedAtMs !== undefined) this.#refuseLaterBackup(given.exportedAtMs);
      return { base: undefined, backup: given };
    }
    for (const path of unreadable) this.#warnings.add(`did not use ${path}, which cannot be read`);
    const base = this.#base ?? (await chooseBase(this.#disk, this.#root, bases, until));
    const path = toBasePath(this.#root, base.serial, "backup");
    this.#lines.push(`used the base backup ${path} of ${isoTime(base.fromMs)}`);
    const end = `the archive is complete through ${isoTime(base.throughMs)}`;
    if (until.type === "end") this.#lines.push(end);
    if (until.type === "time" && until.ms > base.throughMs) {
      this.#warnings.add(`${end}, which is before ${isoTime(until.ms)}`);
    }
    return { base, backup: await readBaseBackup(this.#disk, this.#root, base) };
  }

  /**
   * Loads a machine from the backup, and opens its chain. Returns undefined for a machine without
   * archived changes.
   */
  async #openMachine(name: string, { application }: ApplicationBackup, base: Base | undefined) {
    const directory = join(this.#root, name);
    const section = application.machines.get(name);
    const { segments, others } = await listDirectory(this.#disk, directory);
    for (const path of others) {
      if (section === undefined && !path.includes(".changes")) continue;
      this.#warnings.add(
        `did not apply ${path}. If it has changes, give it its original name and contents`,
      );
    }
    const listed = base?.machines.find((each) => each.name === name);
    if (base === undefined ? segments.length === 0 : listed === undefined) {
      // A machine that is not activated has no entries.
      if (section !== undefined && (base === undefined || application.used.has(name))) {
        this.#warnings.add(`machine ${name} has no archive, and is restored as of the backup`);
      }
      return undefined;
    }
    const reader = new TableReader(new OracleMachine());
    this.#guard.add(reader);
    await reader.load(section);
    const { state } = reader;
    const seed = state.catalog.feed?.seed;
    if (seed === undefined) {
      throw refuseArchive(
        directory,
        "the backup has no feed of this machine. Use a backup from after the feed was added",
      );
    }
    const feed = openRows(state, FEED_TABLE).clone();
    const lastMs = findLastTime(feed);
    if (lastMs !== undefined) this.#refuseLaterBackup(lastMs);
    const chain: Chain = {
      ...(listed === undefined
        ? { disk: this.#disk, directory, segments, seed }
        : openBaseChain(this.#disk, this.#root, listed)),
      from: findHead(feed),
      agreesWithBackup: (cursor: Cursor) =>
        feed.get(cursor.position) === undefined || hasCursor(feed, cursor),
      onWarning: (warning) => this.#warnings.add(warning),
    };
    return { state, chain };
  }

  #refuseLaterBackup(ms: number): void {
    if (this.#until.type !== "time" || ms <= this.#until.ms) return;
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `the backup is from ${isoTime(ms)} or later, so it cannot restore ${isoTime(this.#until.ms)}. Use an earlier backup, or a later time`,
    );
  }

  /** @param cut the timestamp of the first command to leave out */
  async #applyChain(chain: Chain, state: MachineState, cut: bigint | undefined): Promise<void> {
    const { directory, from, through } = chain;
    const until = this.#until.type === "cursor" ? formatCursor(this.#until.cursor) : undefined;
    let last: CommandItem | undefined;
    let migration: string | undefined;
    for await (const { cursor, item } of readChain(chain)) {
      if (formatCursor(cursor) === until) break;
      if (item.type === "command" && cut !== undefined && item.timestamp >= cut) break;
      if (item.type === "migration") {
        migration ??= `change ${cursor.position} is the migration to version ${item.version}, whose writes are not archived`;
      }
      // A base ends at its migration. Otherwise, it is an error to need anything that follows one.
      if (migration !== undefined && through !== undefined) break;
      if (migration !== undefined && (item.type === "command" || this.#until.type === "end")) {
        throw refuseArchive(directory, `${migration}. Use a backup from after the migration`);
      }
      if (item.type === "migration") continue;
      applyCommand(state, item);
      this.#guard.checkGrowth();
      this.#numbers.add(directory, item);
      last = item;
      this.#lastCommandMs = Math.max(this.#lastCommandMs, item.nowMs);
    }
    if (migration !== undefined) this.#warnings.add(`stopped in ${directory}, where ${migration}`);
    const head = findHead(openRows(state, FEED_TABLE));
    const time = last === undefined ? "" : ` at ${isoTime(last.nowMs)}`;
    this.#lines.push(
      `applied ${counted(head.position - from.position, "command")} from ${directory}, through ${formatCursor(head)}${time}`,
    );
  }

  /**
   * Restores the consumers' cursors. A consumer that had passed the restored point has handled
   * every change before it.
   */
  #moveConsumers(machine: string, state: MachineState, base: Base | undefined): void {
    const head = findHead(openRows(state, FEED_TABLE));
    const recorded = base?.machines.find(({ name }) => name === machine)?.consumers ?? [];
    for (const name of listConsumers(state.tables).keys()) {
      if (recorded.some((each) => each.name === name)) continue;
      this.#warnings.add(
        `consumer ${name} of machine ${machine} has its cursor from the backup, and will receive later changes again`,
      );
    }
    for (const { name, cursor } of recorded) {
      const isAhead = cursor.position > head.position;
      restoreConsumer(state, name, formatCursor(isAhead ? head : cursor));
      if (!isAhead) continue;
      this.#warnings.add(
        `consumer ${name} of machine ${machine} has handled changes that were left out. If it keeps a copy, call node.removeConsumer before you start it, so that it rebuilds`,
      );
    }
  }

  /**
   * Drops the indexes that are incomplete, or that the restored rows violate. Changes of the
   * catalog are not archived, so no leader may have checked the archived writes against the
   * backup's indexes. A release that declares a dropped index builds it again.
   */
  #dropBrokenIndexes(machine: string, state: MachineState): void {
    const isSound = (index: StoredIndex): boolean => {
      if (index.build !== undefined) return false;
      const entries = state.tables.get(index.id) ?? new Rows();
      try {
        for (const [key, row] of state.tables.get(index.table)?.entries() ?? []) {
          checkIndexable(index, entries, key, decodeRow(row));
        }
        return true;
      } catch (error) {
        if (!(error instanceof OracleError)) throw error;
        this.#warnings.add(
          `dropped the index ${index.table}.${index.name} of machine ${machine}, because archived rows violate it`,
        );
        return false;
      }
    };
    applyCatalog(state, { ...state.catalog, indexes: state.catalog.indexes.filter(isSound) });
  }
}

/** Returns the time of the newest change, if that is a command which the feed has retained. */
function findLastTime(feed: Rows): number | undefined {
  const bytes = readNewest(feed);
  const item = bytes && itemCodec.decode(bytes);
  return item?.type === "command" ? item.nowMs : undefined;
}
