/** `tables changes`, which selects from the history in an archive. */

import { readBaseBackup } from "../../app/archive/files/base-backup.ts";
import type { Base } from "../../app/archive/files/bases.ts";
import { formatRanges } from "../../app/archive/files/time-ranges.ts";
import type { Point } from "../../app/archive/planning/points.ts";
import {
  addAllTails,
  describeUnrestorable,
  readOwnTails,
} from "../../app/archive/reading/tails.ts";
import { HeapGuard } from "../../app/process/heap-guard.ts";
import { U64_MAX } from "../../lib/base/encoding/u64.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { counted, HOUR_MS } from "../../lib/platform/format.ts";
import {
  type CommandItem,
  type Cursor,
  decodeTouched,
  formatCursor,
  isSilent,
} from "../../machine/feed.ts";
import { formatValue } from "../../machine/json/format.ts";
import type { Position } from "../../machine/tables/keys.ts";
import { decodeWrites } from "../../machine/tables/writes.ts";
import { ArchiveHistory, type Losses, listMachines, reportLoss } from "../archive/history.ts";
import { type Contents, checkArchiveDir, listContents, parsePointFlag } from "../archive/input.ts";
import { printChunks } from "../io/print.ts";
import { Progress, stderrReporter } from "../io/progress.ts";
import {
  CSV_HEADER,
  formatChange,
  formatChangeAsCsv,
  type Listed,
  type Version,
} from "./change-lines.ts";
import { createKeyMatcher } from "./find-row.ts";
import { loadMachine, selectMachines } from "./source.ts";

export interface ChangesFlags {
  readonly archive: string;
  readonly since?: string;
  readonly until?: string;
  readonly command?: readonly string[];
  readonly user?: readonly string[];
  readonly table?: readonly string[];
  readonly key?: readonly string[];
  readonly json?: boolean;
  readonly csv?: boolean;
}

/** A time, or a change together with its place among the commands of all machines. */
type Bound =
  | { readonly type: "time"; readonly ms: number }
  | { readonly type: "change"; readonly cursor: string; readonly timestamp: bigint };

const CHUNK_LENGTH = 64 * 1024;
/** A base has the time of the archiving node, and a command has that of the leader. */
const CLOCK_MARGIN_MS = HOUR_MS;

/** @throws ExitError with `EXIT.failed` after the listing, if a part of the archive is damaged. */
export async function listChanges(only: string | undefined, flags: ChangesFlags): Promise<void> {
  const { archive: root } = flags;
  const since = parsePointFlag("--since", flags.since);
  const until = parsePointFlag("--until", flags.until);
  if (flags.key !== undefined && new Set(flags.table).size !== 1) {
    throw usageError("--key requires exactly one --table NAME");
  }
  if (since?.type === "time" && until?.type === "time" && since.ms > until.ms) {
    throw usageError(`--since ${flags.since} is later than --until ${flags.until}`);
  }
  await checkArchiveDir(root);
  const contents = await listContents(root);
  const all = listMachines(contents);
  if (all.length === 0) {
    const reason = contents.problems[0] ?? "Specify the directory of the archive";
    throw usageError(`${root} has no base backup and no changes. ${reason}`);
  }
  await new Listing(flags, contents).print(selectMachines(all, only), since, until);
}

class Listing implements Losses {
  readonly #flags: ChangesFlags;
  #contents: Contents;
  readonly #isKey: ((key: Position) => boolean) | undefined;
  readonly #progress = new Progress("reading the archive", "changes");
  readonly #problems = new Set<string>();
  /** The names that were compared with each filter. */
  readonly #names = {
    command: new Set<string>(),
    user: new Set<string>(),
    table: new Set<string>(),
  };
  #read = 0;

  constructor(flags: ChangesFlags, contents: Contents) {
    this.#flags = flags;
    this.#contents = contents;
    const matchers = flags.key?.map((word) => createKeyMatcher([word]));
    this.#isKey = matchers && ((key) => matchers.some((isMatch) => isMatch(key)));
  }

  async print(machines: readonly string[], from?: Point, to?: Point): Promise<void> {
    for (const problem of this.#contents.problems) this.onDamage(problem);
    if (this.#isKey !== undefined && this.#contents.bases.length === 0) {
      this.#note("the archive has no base backup, so the row's earlier value is not shown");
    }
    try {
      await this.#addTails(machines);
      const since = await this.#resolve(from);
      const until = await this.#resolve(to);
      const streams = machines.map((machine) => this.#select(machine, since, until));
      await printChunks(this.#format(mergeByTimestamp(streams)));
    } finally {
      this.#progress.clear();
    }
    if (this.#problems.size === 0) return;
    throw new ExitError(
      EXIT.failed,
      `the list may be incomplete, because the archive has ${counted(this.#problems.size, "problem")}`,
    );
  }

  onDamage(problem: string): void {
    if (!this.#problems.has(problem)) this.#note(`problem: ${problem}`);
    this.#problems.add(problem);
  }

  onPruned(base: Base): void {
    this.#note(`warning: the node has just pruned ${formatRanges([base])}`);
  }

  #note(line: string): void {
    this.#progress.clear();
    stderrReporter.note(line);
  }

  /** Adds the changes that no range file lists yet, and names those that a restore leaves out. */
  async #addTails(machines: readonly string[]): Promise<void> {
    const archive = { disk: nodeDisk, root: this.#flags.archive, bases: this.#contents.bases };
    const newest = archive.bases.at(-1);
    if (newest === undefined) return;
    try {
      this.#contents = { ...this.#contents, bases: await addAllTails(archive) };
      for (const tail of await readOwnTails(archive, newest)) {
        const warning = machines.includes(tail.machine) ? describeUnrestorable(tail) : undefined;
        if (warning !== undefined) this.#note(`warning: ${warning}`);
      }
    } catch (error) {
      reportLoss(archive.root, error, newest, this);
    }
  }

  /** A cursor can be of any machine. As in a restore, a migration counts as the next command. */
  async #resolve(point: Point | undefined): Promise<Bound | undefined> {
    if (point?.type !== "cursor") return point?.type === "time" ? point : undefined;
    const cursor = formatCursor(point.cursor);
    for (const machine of listMachines(this.#contents)) {
      let isFound = false;
      for await (const event of this.#readHistory(machine, this.#contents)) {
        if (event.type !== "command" && event.type !== "migration") continue;
        isFound ||= formatCursor(event.cursor) === cursor;
        if (isFound && event.type === "command") {
          return { type: "change", cursor, timestamp: event.item.timestamp };
        }
      }
      if (isFound) return { type: "change", cursor, timestamp: U64_MAX };
    }
    throw usageError(`the archive ${this.#flags.archive} has no change ${cursor}`);
  }

  async *#readHistory(machine: string, contents: Contents) {
    for await (const event of new ArchiveHistory(this.#flags.archive, machine, this).read(
      contents,
    )) {
      this.#progress.update(++this.#read);
      yield event;
    }
  }

  /** Only commands have a time, so any other event is listed unless a command before `since` follows. */
  async *#select(machine: string, since?: Bound, until?: Bound): AsyncGenerator<Listed> {
    const sinceMs = since?.type === "time" ? since.ms - CLOCK_MARGIN_MS : 0;
    const first = this.#contents.bases.findLastIndex(({ fromMs }) => fromMs < sinceMs);
    const contents = { ...this.#contents, bases: this.#contents.bases.slice(Math.max(first, 0)) };
    let held: Listed[] = [];
    for await (const event of this.#readHistory(machine, contents)) {
      if (event.type === "migration" && isAt(until, event.cursor)) break;
      if (event.type === "base") {
        if (until?.type === "time" && event.base.fromMs > until.ms) continue;
        const versions = await this.#readVersions(machine, event.base);
        if (versions !== undefined) held.push({ machine, event, versions });
      } else if (event.type !== "command") {
        held.push({ machine, event });
      } else if (until !== undefined && isLeftOut(event.item, until)) {
        break;
      } else {
        const versions = this.#match(event.item);
        const listed = versions && { machine, event, versions: this.#isKey && versions };
        if (since !== undefined && isBefore(event.item, since)) {
          held = keepLastVersions(listed?.versions === undefined ? held : [...held, listed]);
          continue;
        }
        yield* held.splice(0);
        if (listed !== undefined) yield listed;
      }
    }
    yield* held;
  }

  /**
   * Returns undefined unless the command passes the filters, and otherwise its writes of `--key`.
   * Only the history of a row has the deletions of missing keys, which explain a revert's conflict.
   */
  #match(item: CommandItem): readonly Version[] | undefined {
    if (this.#isKey === undefined && isSilent(item)) return undefined;
    const { command, user, writes } = item;
    const { command: commands, user: users, table: tables } = this.#flags;
    this.#names.command.add(command);
    if (user !== undefined) this.#names.user.add(user);
    if (commands !== undefined && !commands.includes(command)) return undefined;
    if (users !== undefined && (user === undefined || !users.includes(user))) return undefined;
    if (tables === undefined) return [];
    const versions: Version[] = [];
    for (const write of this.#isKey === undefined ? decodeWrites(writes) : decodeTouched(item)) {
      this.#names.table.add(write.table);
      if (!tables.includes(write.table)) continue;
      if (this.#isKey === undefined) return [];
      if (this.#isKey(write.key)) versions.push([write.key, write.row]);
    }
    return versions.length > 0 ? versions : undefined;
  }

  /** Returns the rows of `--key` in a base, or undefined if there is nothing to show. */
  async #readVersions(machine: string, base: Base): Promise<readonly Version[] | undefined> {
    const { archive: root, table: [table] = [], command, user } = this.#flags;
    if (this.#isKey === undefined || table === undefined) return undefined;
    if (command !== undefined || user !== undefined) return undefined;
    try {
      const { application } = await readBaseBackup(nodeDisk, root, base);
      const { state } = await loadMachine(application, machine, new HeapGuard("tool"));
      const versions: Version[] = [];
      for (const [key, row] of state.tables.get(table)?.entries() ?? []) {
        if (this.#isKey(key)) versions.push([key, row]);
      }
      return versions;
    } catch (error) {
      if (error instanceof OracleError && error.code === "TSO_LIMIT_REACHED") throw error;
      reportLoss(root, error, base, this);
      return undefined;
    }
  }

  async *#format(changes: AsyncIterable<Listed>): AsyncGenerator<string> {
    const { json = false, csv = false } = this.#flags;
    let chunk = csv ? CSV_HEADER : "";
    let isEmpty = true;
    for await (const change of changes) {
      isEmpty &&= change.event.type !== "command";
      chunk += csv ? formatChangeAsCsv(change) : formatChange(change, json);
      if (!process.stdout.isTTY && chunk.length < CHUNK_LENGTH) continue;
      this.#progress.clear();
      yield chunk;
      chunk = "";
    }
    yield chunk;
    if (isEmpty) this.#explainEmptyList();
  }

  /** A name may be misspelt, or be that of a renamed table, which is archived under its old name. */
  #explainEmptyList(): void {
    this.#note("no command in the archive matches");
    for (const filter of ["command", "user", "table"] as const) {
      const names = [...this.#names[filter]].sort();
      const unknown = this.#flags[filter]?.filter((wanted) => !names.includes(wanted)) ?? [];
      if (unknown.length === 0 || names.length === 0) continue;
      this.#note(
        `the searched changes have no ${filter} ${unknown.map((each) => JSON.stringify(each)).join(" or ")}. Their stored ${filter} names are: ${names.join(", ")}`,
      );
    }
  }
}

/** The history of each row begins with its version at `--since`, and what may have changed that. */
function keepLastVersions(held: readonly Listed[]): Listed[] {
  const kept: Listed[] = [];
  const seen = new Set<string>();
  for (const each of held.toReversed()) {
    if (each.versions === undefined) {
      kept.unshift(each);
      continue;
    }
    const versions = each.versions.filter(([key]) => !seen.has(formatValue(key)));
    if (versions.length > 0 || seen.size === 0) kept.unshift({ ...each, versions });
    // A base has all rows, so it replaces every earlier version.
    if (each.event.type === "base") break;
    for (const [key] of versions) seen.add(formatValue(key));
  }
  const first = kept.findIndex(({ versions }) => versions !== undefined);
  return first < 0 ? [] : kept.slice(first);
}

function isAt(bound: Bound | undefined, cursor: Cursor): boolean {
  return bound?.type === "change" && bound.cursor === formatCursor(cursor);
}

function isBefore({ nowMs, timestamp }: CommandItem, since: Bound): boolean {
  return since.type === "time" ? nowMs < since.ms : timestamp < since.timestamp;
}

/** Whether a restore to `until` would leave the command out. */
function isLeftOut({ nowMs, timestamp }: CommandItem, until: Bound): boolean {
  return until.type === "time" ? nowMs > until.ms : timestamp >= until.timestamp;
}

/** An event without a timestamp directly follows the one before it in its stream. */
async function* mergeByTimestamp(
  streams: readonly AsyncGenerator<Listed>[],
): AsyncGenerator<Listed> {
  const heads = new Map<AsyncGenerator<Listed>, Listed>();
  const advance = async (stream: AsyncGenerator<Listed>): Promise<void> => {
    const next = await stream.next();
    if (next.done) heads.delete(stream);
    else heads.set(stream, next.value);
  };
  const orderOf = ({ event }: Listed) => (event.type === "command" ? event.item.timestamp : -1n);
  for (const stream of streams) await advance(stream);
  while (heads.size > 0) {
    const [stream, listed] = [...heads].reduce((a, b) => (orderOf(b[1]) < orderOf(a[1]) ? b : a));
    yield listed;
    await advance(stream);
  }
}
