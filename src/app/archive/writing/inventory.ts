/** Tracks which bases of a node's archive are complete, and prunes the expired ones. */
import { OracleError } from "../../../lib/base/errors.ts";
import type { Logger } from "../../../lib/base/logger.ts";
import { findLostFile, listBases } from "../files/base-list.ts";
import { type Base, toBasePath } from "../files/bases.ts";
import { formatRanges } from "../files/time-ranges.ts";
import { BaseStore, type BaseStoreParts } from "./base-store.ts";

export interface InventoryParts extends BaseStoreParts {
  readonly logger: Logger;
}

/** The interval at which older bases are checked. They can have thousands of files. */
const FULL_CHECK_MS = 60_000;

export class Inventory {
  readonly #root: string;
  readonly #parts: InventoryParts;
  readonly #store: BaseStore;
  /** All bases by serial, oldest first. */
  #bases = new Map<number, Base>();
  /** The first missing file of each base that cannot be restored completely. */
  readonly #lostFiles = new Map<number, string>();
  /** The files that have the right size, but other contents, by the serial of their base. */
  readonly #replacedFiles = new Map<number, string>();
  #fullCheckAt = 0;
  /** The oldest base at the last removal of leftovers. */
  #sweptBefore: number | undefined;
  /** The monotonic time at which `runningMs` was 0. */
  #runningSince: number;

  constructor(root: string, parts: InventoryParts) {
    this.#root = root;
    this.#parts = parts;
    this.#store = new BaseStore(root, parts);
    this.#runningSince = parts.timers.now();
  }

  /** All bases, oldest first. */
  get bases(): readonly Base[] {
    return [...this.#bases.values()];
  }

  /** The bases that have all of their files, oldest first. */
  get complete(): readonly Base[] {
    return this.bases.filter(({ serial }) => !this.#lostFiles.has(serial));
  }

  /** The total time for which nodes have kept this archive, by their monotonic clocks. */
  get runningMs(): number {
    return Math.ceil(this.#parts.timers.now() - this.#runningSince);
  }

  /** The running time since the newest base began, which is when its predecessor ended. */
  get newestAgeMs(): number {
    return this.runningMs - (this.bases.at(-2)?.history?.runningMs ?? 0);
  }

  /** Reads the bases. If that fails, there are none, because nothing can be restored. */
  async load(): Promise<void> {
    try {
      const { bases } = await listBases(this.#parts.disk, this.#root);
      this.#bases = new Map(bases.map((base) => [base.serial, base]));
      for (const serial of this.#lostFiles.keys()) {
        if (!this.#bases.has(serial)) this.#forget(serial);
      }
      const storedMs = bases.reduce(
        (max, { history }) => Math.max(max, history?.runningMs ?? 0),
        0,
      );
      this.#runningSince -= Math.max(0, storedMs - this.runningMs);
      await this.#checkFiles(bases.at(-1));
    } catch (error) {
      this.#bases.clear();
      throw error;
    }
  }

  /** Makes the next check include the older bases. */
  suspectAll(): void {
    this.#fullCheckAt = 0;
  }

  /** Records a base that has been saved, and returns whether it is new. */
  add(base: Base): boolean {
    const isNew = !this.#bases.has(base.serial);
    this.#bases.set(base.serial, base);
    return isNew;
  }

  /**
   * Returns the newest base if it can be continued. The last run may have ended because its segment
   * was replaced, which no size reveals.
   */
  async findIntactNewest(): Promise<Base | undefined> {
    const base = this.bases.at(-1);
    if (base === undefined || this.#lostFiles.has(base.serial)) return undefined;
    const replaced = await this.#store.findReplacedFile(base);
    if (replaced === undefined) return base;
    this.#replacedFiles.set(base.serial, replaced);
    this.#noteLost(base, replaced);
    return undefined;
  }

  /** @throws OracleError TSO_STORAGE if the base that is being continued has lost a file */
  async check(current: Base | undefined): Promise<void> {
    await this.#checkFiles(current);
    const lost = current && this.#lostFiles.get(current.serial);
    if (lost !== undefined) throw new OracleError("TSO_STORAGE", `${lost} is missing or truncated`);
  }

  /** Deletes the oldest bases once they ended `keepMs` of running time ago. */
  async prune(keepMs: number): Promise<void> {
    const newest = this.complete.at(-1)?.serial ?? 0;
    const keptFromMs = this.runningMs - keepMs;
    const expired: Base[] = [];
    for (const base of this.bases) {
      // A base of release 0.3.0 has no running time, and counts as having ended at the upgrade.
      const endedMs = base.history?.runningMs ?? 0;
      if (base.serial >= newest || endedMs >= keptFromMs) break;
      if (base.history === undefined && base.throughMs >= this.#parts.clock() - keepMs) break;
      expired.push(base);
    }
    for (const { serial } of expired) this.#forget(serial);
    await this.#store.prune(expired, this.bases);
  }

  /**
   * Deletes the files that precede every base, which remain from outages and from damaged bases.
   * The newest base must list the segments that are being written.
   */
  async removeLeftovers(keepMs: number): Promise<void> {
    const [oldest] = this.bases;
    if (oldest === undefined || oldest.serial === this.#sweptBefore) return;
    // The files of `node.archive` stay until the bases reach back as far.
    if (this.runningMs < keepMs) return;
    await this.#store.removeBefore(this.bases);
    this.#sweptBefore = oldest.serial;
  }

  #forget(serial: number): void {
    this.#bases.delete(serial);
    this.#lostFiles.delete(serial);
    this.#replacedFiles.delete(serial);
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
}
