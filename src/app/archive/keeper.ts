/** Keeps the archive of the option `archive`: it starts runs, prunes, and reports the state. */
import { join } from "node:path";
import { Backoff } from "../../base/backoff.ts";
import { OracleError } from "../../base/errors.ts";
import type { DirectoryLock } from "../../disk/disk.ts";
import { storageError } from "../../disk/storage-error.ts";
import { DAY_MS } from "../../format.ts";
import type { Timers } from "../../timers.ts";
import { BaseStore } from "./base-store.ts";
import {
  BASES_FOLDER,
  type Base,
  findLostFile,
  formatRanges,
  listBases,
  listRanges,
  toBasePath,
} from "./bases.ts";
import { ArchiveRun, type ArchiveRunParts, BARRIER_MS } from "./run.ts";
import { lockForWriting } from "./segment-writer.ts";
import { isLate } from "./writer.ts";

/** The option `archive` of `startNode`. */
export interface NodeArchiveOptions {
  /**
   * The archive's directory, which is created if necessary. Put it on storage that survives the
   * loss of the data directories. It must not overlap the data directory.
   */
  readonly directory: string;
  /**
   * The number of days for which every moment can be restored. It must be above 0.
   * @defaultValue 7
   */
  readonly keepDays?: number | undefined;
}

/** The state of the archive that a node keeps. */
export interface ArchiveStatus {
  /** The directory of the option `archive`. */
  readonly directory: string;
  /** Whether another node writes to the same directory. This one takes over if that node stops. */
  readonly isStandby: boolean;
  /**
   * The times that can be restored, oldest first. A migration or an outage leaves a gap. While no
   * command runs, `through` advances every 10 seconds.
   */
  readonly ranges: readonly { readonly from: Date; readonly through: Date }[];
  /** The age of the newest moment that can be restored, or the time since the start, in ms. */
  readonly lagMs: number;
  /** Why the archive is not current, if it is failing or more than 30 seconds behind. */
  readonly problem: string | undefined;
}

export interface KeeperParts extends Omit<ArchiveRunParts, "keepMs" | "onSaved" | "onBaseFailed"> {
  readonly timers: Timers;
  /** Called after the status has changed. */
  readonly onChange: () => void;
}

const KEEP_DAYS = 7;
/** The pause between two flushes, in ms. It is shorter while there is no base to restore. */
const STEP_MS = { current: 200, waiting: 20 };
/** The interval at which the files of the newest base are checked, and old ones pruned, in ms. */
const CHECK_MS = 5_000;
/**
 * The interval at which older bases are checked. It is longer, because they can have thousands of
 * files.
 */
const FULL_CHECK_MS = 60_000;
/** The pause after a failure. */
const RETRY = { baseMs: 200, maxMs: 10_000 };
const LAG_PROBLEM_MS = 30_000;
/**
 * The number of attempts during a close. The first may only discover a lost file, which the second
 * one repairs.
 */
const CLOSING_ATTEMPTS = 2;

export class ArchiveKeeper {
  readonly #root: string;
  readonly #keepMs: number;
  readonly #parts: KeeperParts;
  readonly #store: BaseStore;
  readonly #finishing = new AbortController();
  readonly #stopped = new AbortController();
  readonly #startedMs: number;
  /** Settles once the files are closed. It never rejects. */
  readonly done: Promise<void>;
  /** All bases by serial, oldest first. */
  #bases = new Map<number, Base>();
  /** The first missing file of each base that cannot be restored completely. */
  readonly #lostFiles = new Map<number, string>();
  /** The files that have the right size, but other contents, by the serial of their base. */
  readonly #replacedFiles = new Map<number, string>();
  #fullCheckAt = 0;
  /**
   * The time through which the current run has archived every command. It is later than the time in
   * the range file if nothing has changed since that file was saved.
   */
  #currentMs: number | undefined;
  #isStandby = false;
  #failure: string | undefined;
  #baseFailure: string | undefined;
  readonly #backoff = new Backoff(RETRY);

  constructor({ directory, keepDays = KEEP_DAYS }: NodeArchiveOptions, parts: KeeperParts) {
    this.#root = directory;
    this.#keepMs = keepDays * DAY_MS;
    this.#parts = parts;
    this.#store = new BaseStore(directory, parts);
    this.#startedMs = parts.clock();
    this.done = this.#run();
  }

  status(): ArchiveStatus {
    const ranges = listRanges(this.#listComplete());
    const throughMs = this.#currentMs ?? ranges.at(-1)?.throughMs ?? this.#startedMs;
    const lagMs = Math.max(0, Math.round(this.#parts.clock() - throughMs));
    const lag = `the archive in ${this.#root} is ${Math.round(lagMs / 1_000)} s behind`;
    return {
      directory: this.#root,
      isStandby: this.#isStandby,
      ranges: ranges.map((each) => ({
        from: new Date(each.fromMs),
        through: new Date(each.throughMs),
      })),
      lagMs,
      problem: this.#failure ?? this.#baseFailure ?? (lagMs > LAG_PROBLEM_MS ? lag : undefined),
    };
  }

  /** Whether a base that has all machines is being taken, and nothing has gone wrong. */
  get isStarting(): boolean {
    if (this.#isStandby || this.#failure !== undefined || this.#baseFailure !== undefined) {
      return false;
    }
    return ![...this.#bases.values()].some(
      ({ machines }) => machines.length === this.#parts.machines.length,
    );
  }

  /** Ends archiving once everything that this node has applied can be restored, or at a failure. */
  finish(): void {
    this.#finishing.abort();
  }

  stop(): void {
    this.#finishing.abort();
    this.#stopped.abort();
  }

  async #run(): Promise<void> {
    const { timers } = this.#parts;
    let closingAttempts = 0;
    while (!this.#stopped.signal.aborted) {
      if (this.#finishing.signal.aborted) closingAttempts++;
      try {
        if ((await this.#runLocked()) === "finished") return;
      } catch (error) {
        if (this.#stopped.signal.aborted) return;
        await this.#onFailure(error);
        if (closingAttempts >= (isLate(error) ? 1 : CLOSING_ATTEMPTS)) return;
        const delayMs = this.#backoff.next();
        // A wait for the leader has already taken its time.
        if (!isLate(error)) await timers.wait(delayMs, this.#finishing.signal);
      }
    }
  }

  async #runLocked(): Promise<"finished" | "ended"> {
    const lock = await this.#lock();
    const run = new ArchiveRun(this.#root, {
      ...this.#parts,
      keepMs: this.#keepMs,
      onSaved: (base) => this.#onSaved(base),
      onBaseFailed: (error) => {
        this.#baseFailure = this.#report(this.#baseFailure, "cannot take a base backup", error);
        this.#parts.onChange();
      },
    });
    try {
      await this.#load();
      const bases = [...this.#bases.values()];
      const newest = bases.at(-1);
      const limits = { deadlineMs: BARRIER_MS, signal: undefined };
      await this.#parts.reads.startLoop(() => this.#checkOwner(newest), limits);
      await this.#store.removeUnfinished();
      await run.open(bases, newest && (await this.#isIntact(newest)) ? newest : undefined);
      return await this.#runSteps(run, lock);
    } finally {
      this.#currentMs = undefined;
      await run.close();
      await lock.release();
    }
  }

  async #lock(): Promise<DirectoryLock> {
    try {
      const lock = await lockForWriting(join(this.#root, BASES_FOLDER), this.#parts);
      this.#isStandby = false;
      return lock;
    } catch (error) {
      this.#isStandby = error instanceof OracleError && error.code === "TSO_LOCKED";
      throw error;
    }
  }

  async #runSteps(run: ArchiveRun, lock: DirectoryLock): Promise<"finished" | "ended"> {
    const { timers, onChange } = this.#parts;
    let checkAt = 0;
    while (!this.#stopped.signal.aborted) {
      const isLast = this.#finishing.signal.aborted;
      if (lock.failure !== undefined) throw lock.failure;
      if (isLast || timers.now() >= checkAt) {
        await run.check();
        await this.#checkAndPrune(run.base);
        checkAt = timers.now() + CHECK_MS;
      }
      const result = await run.step(isLast);
      if (result.status === "ended") return "ended";
      if (result.status === "current") {
        this.#currentMs = result.throughMs;
        this.#failure = undefined;
        this.#backoff.reset();
        onChange();
      }
      // Without a quorum, nothing more would be applied.
      if (isLast && (run.base !== undefined || this.#baseFailure !== undefined)) break;
      await timers.wait(
        STEP_MS[result.status],
        isLast ? this.#stopped.signal : this.#finishing.signal,
      );
    }
    return "finished";
  }

  async #load(): Promise<void> {
    const { bases } = await listBases(this.#parts.disk, this.#root);
    this.#bases = new Map(bases.map((base) => [base.serial, base]));
    for (const serial of this.#lostFiles.keys()) {
      if (!this.#bases.has(serial)) this.#forget(serial);
    }
    await this.#checkFiles(bases.at(-1));
  }

  #forget(serial: number): void {
    this.#bases.delete(serial);
    this.#lostFiles.delete(serial);
    this.#replacedFiles.delete(serial);
  }

  /**
   * Whether a base can be continued. The last run may have ended because its segment was replaced,
   * which no size reveals.
   */
  async #isIntact(base: Base): Promise<boolean> {
    if (this.#lostFiles.has(base.serial)) return false;
    const replaced = await this.#store.findReplacedFile(base);
    if (replaced === undefined) return true;
    this.#replacedFiles.set(base.serial, replaced);
    this.#noteLost(base, replaced);
    return false;
  }

  /**
   * Refuses the archive of another cluster. A new cluster on lost volumes would make its empty
   * state the newest base, and the real ones would be pruned in time. A restored cluster has the
   * feeds of the archived one.
   */
  #checkOwner(newest: Base | undefined): void {
    const { log, machines } = this.#parts;
    if (newest === undefined || newest.clusterId === log.status().clusterId) return;
    const seeds = machines.map(({ state }) => state.catalog.feed?.seed);
    const archived = [...this.#bases.values()].flatMap((base) => base.machines);
    if (archived.length === 0 || archived.some(({ seed }) => seeds.includes(seed))) return;
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      "it belongs to another cluster. If this node has lost its data, stop it and restore the archive. Otherwise, use an empty directory",
    );
  }

  async #checkFiles(newest: Base | undefined): Promise<void> {
    const { timers, disk } = this.#parts;
    const isFull = timers.now() >= this.#fullCheckAt;
    if (isFull) this.#fullCheckAt = timers.now() + FULL_CHECK_MS;
    const readable = isFull ? (await listBases(disk, this.#root)).bases : [];
    for (const base of this.#bases.values()) {
      const { serial } = base;
      const isNewest = serial === newest?.serial;
      if (!isFull && !isNewest) continue;
      let lost = this.#replacedFiles.get(serial) ?? (await findLostFile(disk, this.#root, base));
      // The range file of the newest base is written again every few seconds.
      if (!isNewest && !readable.some((each) => each.serial === serial)) {
        lost ??= toBasePath(this.#root, serial, "range");
      }
      if (lost === undefined) this.#lostFiles.delete(serial);
      else this.#noteLost(base, lost);
    }
  }

  #noteLost(base: Base, path: string): void {
    if (!this.#lostFiles.has(base.serial)) {
      this.#parts.logger.error(
        { event: "archive-file-lost", path },
        `${path} is missing or damaged, so the archive cannot restore all of ${formatRanges([base])}`,
      );
    }
    this.#lostFiles.set(base.serial, path);
  }

  /**
   * Checks the files, and deletes expired bases. This also runs without a current base, because a
   * full volume may need the room for one.
   */
  async #checkAndPrune(current: Base | undefined): Promise<void> {
    await this.#checkFiles(current);
    const lost = current && this.#lostFiles.get(current.serial);
    if (lost !== undefined) throw new OracleError("TSO_STORAGE", `${lost} is missing or truncated`);
    const keptFromMs = this.#parts.clock() - this.#keepMs;
    const newest = this.#listComplete().at(-1)?.serial ?? 0;
    const all = [...this.#bases.values()];
    const expired = all.filter(
      ({ serial, throughMs }) => serial < newest && throughMs < keptFromMs,
    );
    for (const { serial } of expired) this.#forget(serial);
    await this.#store.prune(expired, [...this.#bases.values()]);
  }

  #listComplete(): readonly Base[] {
    return [...this.#bases.values()].filter(({ serial }) => !this.#lostFiles.has(serial));
  }

  #onSaved(base: Base): void {
    const { serial, entry, bytes } = base;
    if (!this.#bases.has(serial)) {
      this.#baseFailure = undefined;
      this.#parts.logger.info(
        { event: "archive-base-written", serial, entry, bytes },
        `the archive in ${this.#root} has a new base backup`,
      );
    }
    this.#bases.set(serial, base);
  }

  async #onFailure(error: unknown): Promise<void> {
    if (isLate(error)) return; // If it lasts, the lag reports it.
    this.#failure = this.#isStandby ? undefined : this.#report(this.#failure, "has stopped", error);
    if (!this.#isStandby) this.#fullCheckAt = 0; // Whatever has happened may affect older bases too.
    // The ranges are those on disk. If it cannot be read, nothing can be restored from it.
    await this.#load().catch(() => this.#bases.clear());
    this.#parts.onChange();
  }

  /** Returns the problem, and logs it unless it is already known. */
  #report(known: string | undefined, what: string, error: unknown): string {
    const { detail } = storageError(this.#root, error);
    const problem = `the archive in ${this.#root} ${what}, and this node keeps trying: ${detail}`;
    if (problem !== known) {
      this.#parts.logger.error({ event: "archive-failed" }, problem);
    }
    return problem;
  }
}
