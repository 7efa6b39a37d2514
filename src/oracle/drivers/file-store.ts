/**
 * A journal of changes as a store: one flush for all commands that arrived together. From time to
 * time the whole state is written to a new segment, and the old ones are deleted.
 */
import { type Epoch, epoch } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import type { Logger } from "../../base/logger.ts";
import { DiskMeter, type DiskReadings } from "../../base/measures.ts";
import { Watched } from "../../base/watched.ts";
import type { Disk } from "../../disk/disk.ts";
import type { Journal } from "../../disk/journal-writer.ts";
import type { FencedStore, ServedLeadership } from "../driver.ts";
import type { OracleChange, OracleTables } from "../rules/state.ts";
import { BaseWriter } from "./file-base.ts";
import { frameOf, type Image } from "./file-ops.ts";
import { HandedOver } from "./store.ts";

/** How often the free space of the disk is measured, ms. */
const FREE_EVERY_MS = 10_000;
/** Each restart begins a segment. With this many, the next start writes the whole state. */
const SEGMENTS_MAX = 4;
/** A large state is written while the server already serves, up to this many segments. */
const LARGE = { entries: 10_000, segmentsMax: 100 };

export interface FileStoreParts {
  readonly disk: Pick<Disk, "freeBytes">;
  readonly journal: Journal;
  readonly image: Image;
  /** The state that the journal holds. */
  readonly tables: OracleTables;
  readonly directory: string;
  readonly logger: Logger;
}

export class FileStore implements FencedStore {
  /** The kernel locks the directory for this process. */
  readonly exclusive = true;
  readonly claims = true;
  readonly #parts: FileStoreParts;
  readonly #journal: Journal;
  readonly #epoch: Epoch;
  /**
   * The durable state, from which a base is written. The driver gets it from `open`, and applies
   * each commit to it before the next one.
   */
  readonly #tables: OracleTables;
  readonly #leadership: Watched<ServedLeadership>;
  /** The whole state, while it is written beside the commits. */
  #base: { readonly writer: BaseWriter; readonly ended: Promise<void> } | undefined;
  /** The next commit begins a base. */
  #isBaseDue = false;
  /** The last base: its size, and how many entries the state had at its end. */
  #last = { bytes: 0, entries: 0 };
  #bytesSinceBase = 0;
  readonly #meter = new DiskMeter(() => performance.now());
  /** When the free space was last asked for; infinite while the disk has not answered. */
  #freeAskedAt = Number.NEGATIVE_INFINITY;
  /** Ends with the last use of the journal that was begun or waits. */
  #journalIsFree: Promise<void> = Promise.resolve();

  private constructor(parts: FileStoreParts) {
    this.#parts = parts;
    this.#journal = parts.journal;
    this.#tables = parts.tables;
    // an imported state may come from an oracle with higher epochs, which its clients remember
    const { fence } = parts.tables;
    const opens = BigInt(parts.image.opens);
    this.#epoch = epoch(opens > fence ? opens : fence + 1n);
    this.#leadership = new Watched<ServedLeadership>({ role: "leader", epoch: this.#epoch });
  }

  /** The epoch that opening the directory began. */
  get epoch(): Epoch {
    return this.#epoch;
  }

  /** Creates the store, and writes a base if restarts have left many segments. */
  static async create(parts: FileStoreParts): Promise<FileStore> {
    const store = new FileStore(parts);
    const { journal, tables, directory, logger } = parts;
    for (const warning of journal.warnings)
      logger.warn({ event: "directory-lock-weak", directory }, warning);
    const segments = journal.segment - journal.firstSegment;
    if (segments < SEGMENTS_MAX) return store;
    if (entriesOf(tables) > LARGE.entries && segments < LARGE.segmentsMax) {
      store.#isBaseDue = true;
      return store;
    }
    try {
      await store.#writeBase(store.#newBase());
    } catch (error) {
      await journal.close();
      throw error;
    }
    return store;
  }

  async open(epoch: Epoch): Promise<HandedOver> {
    invariant(epoch === this.#epoch, "the epoch is the one that opening the directory began", {
      epoch,
    });
    if (this.#journal.failure !== undefined) throw this.#journal.failure;
    return new HandedOver(this.#tables);
  }

  async commit(changes: readonly OracleChange[], epoch: Epoch): Promise<"committed" | "fenced"> {
    invariant(epoch === this.#epoch, "the epoch is the one that opening the directory began", {
      epoch,
    });
    const frame = encodable(() => frameOf(this.#parts.image, changes));
    const bytes = frame.ops.reduce((sum, op) => sum + op.length, 0);
    this.#isBaseDue ||= this.#journal.wouldRoll(bytes) && this.#isMostlyOutdated();
    if (this.#isBaseDue) this.#beginBase();
    await this.#exclusively(async () => {
      this.#meter.begin();
      try {
        this.#bytesSinceBase += await this.#journal.append(frame);
      } finally {
        this.#meter.end();
      }
      this.#base?.writer.addCommitted(changes);
    });
    this.#measureFree();
    return "committed";
  }

  disk(): DiskReadings {
    return this.#meter.readings;
  }

  leadership(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncIterable<ServedLeadership> {
    return this.#leadership.values(options.signal);
  }

  async close(): Promise<void> {
    this.#leadership.end();
    this.#base?.writer.stop();
    await this.#base?.ended;
    await this.#journal.close();
  }

  /**
   * Called after each commit: an idle server has some as well, to extend its window. It needs no
   * timer, and a disk that hangs is not asked again.
   */
  #measureFree(): void {
    const now = performance.now();
    if (now - this.#freeAskedAt < FREE_EVERY_MS) return;
    this.#freeAskedAt = Number.POSITIVE_INFINITY;
    const { disk, directory } = this.#parts;
    void disk.freeBytes(directory).then(
      (bytes) => {
        this.#meter.freeBytes = bytes;
        this.#freeAskedAt = now;
      },
      () => {
        this.#freeAskedAt = now; // a disk that fails ends the server with the next commit
      },
    );
  }

  /**
   * Whether the journal is three times as long as its state. What only grows, as claims do, need
   * not be written again, until there are so many segments that the next start would have to.
   */
  #isMostlyOutdated(): boolean {
    const { segment, firstSegment } = this.#journal;
    if (segment - firstSegment >= LARGE.segmentsMax / 2) return true;
    const { bytes, entries } = this.#last;
    const stateBytes = (bytes * entriesOf(this.#tables)) / Math.max(1, entries);
    return bytes + this.#bytesSinceBase >= 3 * stateBytes;
  }

  #newBase(): BaseWriter {
    return new BaseWriter(this.#journal, this.#parts.image, this.#tables);
  }

  /** Writes a base while commits go on. If that fails, the next segment is another occasion. */
  #beginBase(): void {
    this.#isBaseDue = false;
    if (this.#base !== undefined) return;
    const writer = this.#newBase();
    const ended = this.#writeBase(writer)
      .catch((error: unknown) => {
        const { logger, directory } = this.#parts;
        logger.warn(
          { event: "compaction-failed", directory, error: messageOf(error) },
          "could not write the whole state into a new segment: the old ones are kept",
        );
      })
      .finally(() => {
        this.#base = undefined;
      });
    this.#base = { writer, ended };
  }

  async #writeBase(writer: BaseWriter): Promise<void> {
    const bytesBefore = this.#bytesSinceBase;
    const { logger, directory } = this.#parts;
    const bytes = await writer.write({
      exclusively: (work) => this.#exclusively(work),
      onSegmentsKept: (error) =>
        logger.warn(
          { event: "segments-kept", directory, error: messageOf(error) },
          "old segments could not be deleted: they are tried again with the next ones",
        ),
    });
    if (bytes === 0) return;
    this.#last = { bytes, entries: entriesOf(this.#tables) };
    this.#bytesSinceBase -= bytesBefore;
  }

  /** Runs `work` when all earlier work with the journal has ended. */
  async #exclusively(work: () => Promise<void>): Promise<void> {
    const before = this.#journalIsFree;
    const done = before.then(work);
    this.#journalIsFree = done.catch(() => undefined);
    await done;
  }
}

/** How many changes it takes to write this state. */
function entriesOf({ sequenceCount, leaseCount, claims }: OracleTables): number {
  return sequenceCount + leaseCount + claims.count + claims.sessionCount + claims.answerCount;
}

/** Reports a value that cannot be encoded as the caller's mistake. */
function encodable<T>(encode: () => T): T {
  try {
    return encode();
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    throw new OracleError("TSO_INVALID_ARGUMENT", "a command has a value of the wrong type", {
      cause: error,
    });
  }
}
