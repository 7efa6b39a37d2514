/**
 * Decides when a snapshot is worth its cost (rule S4). Work is in the unit of `WorkEstimate`.
 *
 * In a defined machine, a write to a table, an index or the feed is one unit, and a call is two. For
 * example, a command that writes two rows, one index entry and one feed item is six units. With the
 * default `snapshotEntries`, a small state is therefore saved after about 67,000 such commands.
 */
import type { StateMachine, WorkEstimate } from "../../log.ts";
import type { CoreOptions } from "../core/model/options.ts";
import { SNAPSHOT_BYTES_PER_LOG_BYTE } from "../core/snapshots.ts";

/** Reading or writing this many bytes counts as one unit of work. */
const BYTES_PER_WORK = 256;

/** The work that a replay must reach, as multiples of two quantities. It must reach both. */
interface Threshold {
  readonly ofSnapshotEntries: number;
  readonly ofSnapshotWork: number;
}

/** An entry with one small command is about four units, so only costlier ones reach this first. */
const WHILE_RUNNING: Threshold = { ofSnapshotEntries: 4, ofSnapshotWork: 2 };
/** This snapshot competes with no commands, and is certain to be restored. */
const AT_STOP: Threshold = { ofSnapshotEntries: 0.1, ofSnapshotWork: 0.25 };

const NO_ESTIMATE: WorkEstimate = { replay: 0, snapshot: 0, isProvisional: false };

/** Entries that are replayed after a start count like new ones, so a crash resets nothing. */
export class SnapshotSchedule {
  readonly #options: CoreOptions;
  readonly #machine: StateMachine;
  /** The number of entries applied since the last capture. */
  #entries = 0;
  /** The size of their records. */
  #bytes = 0;
  /** The work before the last capture, while its snapshot is being written or has failed. */
  #unstoredWork = 0;

  constructor(options: CoreOptions, machine: StateMachine) {
    this.#options = options;
    this.#machine = machine;
  }

  /** @param newestBytes the size of the newest snapshot, or 0 */
  isDue(newestBytes: number): boolean {
    const estimate = this.#estimate();
    if (estimate.isProvisional) return false;
    const { snapshotEntries, snapshotBytes } = this.#options;
    const isLogLong = this.#entries >= snapshotEntries || this.#bytes >= snapshotBytes;
    if (isLogLong && this.#bytes * SNAPSHOT_BYTES_PER_LOG_BYTE >= newestBytes) return true;
    return estimate.replay >= this.#findLimit(WHILE_RUNNING, estimate, newestBytes);
  }

  isDueAtStop(newestBytes: number): boolean {
    const estimate = this.#estimate();
    if (estimate.isProvisional) return false;
    return this.#sumReplay(estimate) >= this.#findLimit(AT_STOP, estimate, newestBytes);
  }

  onApplied(bytes: number): void {
    this.#entries += 1;
    this.#bytes += bytes;
  }

  beforeCapture(): void {
    this.#unstoredWork = this.#sumReplay(this.#estimate());
    this.#entries = 0;
    this.#bytes = 0;
  }

  onStored(): void {
    this.#unstoredWork = 0;
  }

  onInstalled(): void {
    this.#unstoredWork = 0;
    this.#entries = 0;
    this.#bytes = 0;
  }

  #estimate(): WorkEstimate {
    return this.#machine.estimateWork?.() ?? NO_ESTIMATE;
  }

  /** Returns all the work of a start after the newest snapshot, including reading the log. */
  #sumReplay({ replay }: WorkEstimate): number {
    return this.#unstoredWork + replay + this.#entries + this.#bytes / BYTES_PER_WORK;
  }

  /** `newestBytes` accounts for large rows, and for machines that make no estimate. */
  #findLimit(threshold: Threshold, estimate: WorkEstimate, newestBytes: number): number {
    return Math.max(
      threshold.ofSnapshotEntries * this.#options.snapshotEntries,
      threshold.ofSnapshotWork * (estimate.snapshot + newestBytes / BYTES_PER_WORK),
    );
  }
}
