/**
 * One unbroken run of a managed archive. It continues the newest base if it can, and otherwise
 * takes a new one. After any failure, a new run works out the situation from the files again.
 */
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { Backoff } from "../../base/backoff.ts";
import { OracleError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import type { Logger } from "../../base/logger.ts";
import { listConsumers } from "../../machine/built-ins/cursors.ts";
import { type Cursor, findHead, hasCursor, parseCursor } from "../../machine/feed.ts";
import type { PeerTimers } from "../../timers.ts";
import type { Reads } from "../calls/reads.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import { BaseStore, type BaseStoreParts } from "./base-store.ts";
import { type Base, type BaseMachine, type ConsumerCursor, listSerials } from "./bases.ts";
import { FeedCopier } from "./feed-copier.ts";
import { type SegmentFile, SegmentWriter, type SegmentWriterParts } from "./segment-writer.ts";
import { isLate } from "./writer.ts";

export interface ArchiveRunParts extends Omit<SegmentWriterParts, "disk">, BaseStoreParts {
  readonly machines: readonly DefinedMachine[];
  readonly reads: Reads;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  readonly keepMs: number;
  /** Called with each base that is saved, whether it is new or its range has grown. */
  readonly onSaved: (base: Base) => void;
  /** Called if a new base fails, which does not end the run. */
  readonly onBaseFailed: (error: unknown) => void;
}

export type StepResult =
  /** Every command that was acknowledged before `throughMs` can be restored. */
  | { readonly status: "current"; readonly throughMs: number }
  /** There is no base yet, or no quorum. */
  | { readonly status: "waiting" }
  /** A migration or a change of the machines needs a new run. */
  | { readonly status: "ended" };

interface Stream {
  readonly machine: DefinedMachine;
  readonly seed: number;
  readonly writer: SegmentWriter;
  readonly copier: FeedCopier;
}

/** The segments that were written since some moment, by machine and then by name. */
type Files = Map<string, Map<string, SegmentFile>>;

/** Where the feed and the consumers of each machine were at one log entry. */
type Ends = ReadonlyMap<string, Pick<BaseMachine, "through" | "consumers">>;

/** A base whose backup is being written. */
interface NextBase {
  readonly files: Files;
  readonly finished: Promise<void>;
  base?: Base;
}

/** The wait for a quorum, in ms. Without one, changes are still written. */
export const BARRIER_MS = 1_000;
/** The interval at which the range file of an idle application is updated. */
const IDLE_SAVE_MS = 10_000;
/** The size below which changes do not cause a new base, however small the last one is. */
const CHANGES_BYTES_MIN = 16 * 1024 * 1024;
/** The delay before a failed base is retried, because each attempt takes a snapshot of the node. */
const BASE_RETRY = { baseMs: 1_000, maxMs: 60_000 };

export class ArchiveRun {
  readonly #root: string;
  readonly #parts: ArchiveRunParts;
  readonly #store: BaseStore;
  readonly #streams: Stream[] = [];
  readonly #closed = new AbortController();
  /** The base that the segments continue. */
  #base: Base | undefined;
  #next: NextBase | undefined;
  readonly #backoff = new Backoff(BASE_RETRY);
  #retryAt = 0;

  constructor(root: string, parts: ArchiveRunParts) {
    this.#root = root;
    this.#parts = parts;
    this.#store = new BaseStore(root, parts);
  }

  get base(): Base | undefined {
    return this.#base;
  }

  /**
   * Opens the segment writers, and continues the newest base if possible.
   * @param bases all bases in the archive
   * @param newest the newest base, if its files are complete
   * @throws as `step`, or OracleError TSO_NOT_ACTIVE or TSO_NO_LEADER until all feeds can be read
   */
  async open(bases: readonly Base[], newest: Base | undefined): Promise<void> {
    const { reads } = this.#parts;
    const limits = { deadlineMs: BARRIER_MS, signal: undefined };
    const machines = await reads.startLoop(
      () => this.#listFeeds().map((each) => each.machine),
      limits,
    );
    const writers = new Map<DefinedMachine, SegmentWriter>();
    const archivedEnds = new Map<DefinedMachine, Cursor | undefined>();
    try {
      for (const machine of machines) {
        const writer = await SegmentWriter.open(join(this.#root, machine.name), this.#parts);
        writers.set(machine, writer);
        writer.reserveSerials(listSerials(bases, machine.name));
        archivedEnds.set(machine, await writer.findEnd().catch(ignoreDamage));
      }
      this.#base = newest !== undefined && this.#canContinue(newest) ? newest : undefined;
      for (const [machine, writer] of writers) {
        const { rows, seed } = machine.openStoredFeed();
        // Records after `through` are not part of the base, so they are written again.
        const listed = this.#base?.machines.find(({ name }) => name === machine.name);
        // A new base does not need the changes before it, but a backup of the user's may.
        const end = archivedEnds.get(machine);
        const start = end !== undefined && hasCursor(rows, end) ? end : findHead(rows);
        const copier = new FeedCopier(machine, writer, listed?.through ?? start);
        this.#streams.push({ machine, seed, writer, copier });
        writers.delete(machine);
      }
    } finally {
      for (const writer of writers.values()) await writer.close();
    }
  }

  /**
   * Makes the changes so far durable, and records them in the range files.
   * @param isLast whether to update the range file even if nothing has changed
   * @throws OracleError TSO_CURSOR_LOST or TSO_STORAGE, or an error of the disk
   */
  async step(isLast: boolean): Promise<StepResult> {
    if (this.#needsBase()) await this.#beginBase();
    // A completed backup precedes the cursors that are captured below.
    const completed = this.#next?.base;
    const confirmedMs = await this.#confirm();
    const feeds = this.#streams.map(({ machine, seed }) => ({ name: machine.name, seed }));
    if (!this.#hasSameFeeds(feeds)) return { status: "ended" };
    const migratedAt = this.#findLastMigration();
    const ends: Ends = new Map(
      this.#streams.map(({ machine, copier }) => [
        machine.name,
        { through: copier.capture(), consumers: listCursors(machine) },
      ]),
    );
    const written: Files = new Map();
    for (const { machine, copier } of this.#streams) {
      const files = await copier.flush();
      addFiles(written, machine.name, files);
      if (this.#next !== undefined) addFiles(this.#next.files, machine.name, files);
    }
    if (this.#base !== undefined) {
      // A restore stops at a migration, so the range must not include any later time.
      const hasEnded = migratedAt > this.#base.entry;
      const next = extendBase(this.#base, ends, written, hasEnded ? undefined : confirmedMs);
      const isIdle =
        next.throughMs - this.#base.throughMs < IDLE_SAVE_MS &&
        isDeepStrictEqual(next.machines, this.#base.machines);
      if (!isIdle || isLast || completed !== undefined) await this.#save(next);
      if (hasEnded) return { status: "ended" };
    }
    // Without a quorum, the backup may lack commands that were acknowledged before its time.
    if (completed !== undefined && this.#next !== undefined && confirmedMs !== undefined) {
      if (migratedAt > completed.entry || !this.#hasSameFeeds(completed.machines)) {
        return { status: "ended" };
      }
      await this.#save(extendBase(completed, ends, this.#next.files, confirmedMs));
      this.#next = undefined;
    }
    if (this.#base === undefined || confirmedMs === undefined) return { status: "waiting" };
    return { status: "current", throughMs: confirmedMs };
  }

  /** @throws OracleError TSO_STORAGE if a segment that is being written has left the archive */
  async check(): Promise<void> {
    for (const { writer } of this.#streams) await writer.check();
  }

  async close(): Promise<void> {
    this.#closed.abort();
    await this.#next?.finished;
    for (const { copier } of this.#streams) copier.stop();
    await Promise.allSettled(this.#streams.map(({ writer }) => writer.close()));
  }

  /**
   * Lists the feeds of the active machines. A machine has no commands before it is activated.
   * @throws OracleError TSO_NOT_ACTIVE
   */
  #listFeeds() {
    const active = this.#parts.machines.filter(({ state }) => state.active.version > 0);
    return active.map((machine) => ({ machine, ...machine.openStoredFeed() }));
  }

  #hasSameFeeds(expected: readonly { readonly name: string; readonly seed: number }[]): boolean {
    const active = this.#parts.machines.filter(({ state }) => state.active.version > 0);
    const isExpected = ({ name, state }: DefinedMachine): boolean =>
      expected.some((each) => each.name === name && each.seed === state.catalog.feed?.seed);
    return active.length === expected.length && active.every(isExpected);
  }

  #findLastMigration(): number {
    return Math.max(0, ...this.#parts.machines.map(({ state }) => state.migratedAt));
  }

  #canContinue(base: Base): boolean {
    if (base.clusterId !== this.#parts.log.status().clusterId) return false;
    if (!this.#hasSameFeeds(base.machines) || this.#findLastMigration() > base.entry) return false;
    return this.#listFeeds().every(({ machine, rows }) =>
      base.machines.some(({ name, through }) => name === machine.name && hasCursor(rows, through)),
    );
  }

  /** Returns a time before which this node has applied every acknowledged command, if it can. */
  async #confirm(): Promise<number | undefined> {
    const { reads, clock } = this.#parts;
    const nowMs = Math.floor(clock());
    try {
      return await reads.startLoop(() => nowMs, { deadlineMs: BARRIER_MS, signal: undefined });
    } catch (error) {
      if (isLate(error)) return undefined;
      throw error;
    }
  }

  #needsBase(): boolean {
    const { timers, clock, keepMs } = this.#parts;
    if (this.#next !== undefined || timers.now() < this.#retryAt) return false;
    // The first activation would end the run before the base is complete.
    if (this.#streams.length === 0 && this.#parts.machines.length > 0) return false;
    if (this.#base === undefined) return true;
    const { machines, bytes, fromMs } = this.#base;
    const changed = machines
      .flatMap(({ files }) => files)
      .reduce((sum, each) => sum + each.bytes, 0);
    if (changed > Math.max(bytes, CHANGES_BYTES_MIN)) return true;
    // Without a later base, nothing of this one could ever be pruned.
    return clock() - fromMs > keepMs;
  }

  /**
   * Starts to write a base. The new base shares no segment with the changes before it, so that
   * those can be pruned.
   */
  async #beginBase(): Promise<void> {
    const { timers, onBaseFailed } = this.#parts;
    for (const { writer } of this.#streams) await writer.endSegment();
    const names = this.#streams.map(({ machine }) => machine.name);
    const finished = this.#store.writeBackup(names, this.#closed.signal).then(
      (base) => {
        next.base = base;
        this.#backoff.reset();
      },
      (error: unknown) => {
        this.#next = undefined;
        this.#retryAt = timers.now() + this.#backoff.next();
        if (!this.#closed.signal.aborted) onBaseFailed(error);
      },
    );
    const next: NextBase = { files: new Map(), finished };
    this.#next = next;
  }

  async #save(base: Base): Promise<void> {
    await this.#store.save(base);
    this.#base = base;
    this.#parts.onSaved(base);
  }
}

function ignoreDamage(error: unknown): undefined {
  if (error instanceof OracleError && error.code === "TSO_WRONG_FORMAT") return undefined;
  throw error;
}

/**
 * Lists the cursors of a machine's consumers. A lost cursor is left out, because its position may
 * be one of another feed.
 */
function listCursors(machine: DefinedMachine): readonly ConsumerCursor[] {
  const { rows } = machine.openStoredFeed();
  return [...listConsumers(machine.state.tables)].flatMap(([name, stored]) => {
    const cursor = parseCursor(stored.cursor);
    return cursor !== undefined && hasCursor(rows, cursor) ? { name, cursor } : [];
  });
}

function addFiles(all: Files, machine: string, files: readonly SegmentFile[]): void {
  for (const file of files) {
    all.set(machine, (all.get(machine) ?? new Map<string, SegmentFile>()).set(file.name, file));
  }
}

function extendBase(base: Base, ends: Ends, written: Files, confirmedMs: number | undefined): Base {
  const machines = base.machines.map((machine) => {
    const listed = machine.files.map((file) => [file.name, file] as const);
    const files = new Map([...listed, ...(written.get(machine.name) ?? [])]);
    const end = ends.get(machine.name);
    invariant(end !== undefined, "a run copies every feed of its base");
    return { ...machine, ...end, files: [...files.values()] };
  });
  return { ...base, machines, throughMs: Math.max(base.throughMs, confirmedMs ?? 0) };
}
