/** Replaces the log files and snapshots of a node at intervals, even if no command runs. */
import { messageOf } from "../../lib/base/errors.ts";
import type { Logger } from "../../lib/base/logger.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { PaxosNode } from "../../paxos/node/node.ts";
import { BACKUP_LIMITS } from "../archive/backup.ts";
import type { ErasureSchedule } from "./schedule.ts";

export interface LogExpiryParts {
  readonly log: PaxosNode;
  readonly timers: PeerTimers;
  readonly logger: Logger;
}

/** The number of intervals without a compaction after which that is a problem. */
const LATE_INTERVALS = 2;

export class LogExpiry {
  readonly #schedule: ErasureSchedule;
  readonly #parts: LogExpiryParts;
  #snapshotAt: number;
  /** The start of the log, and the time at which it last advanced. */
  #compacted: { readonly through: number; readonly at: number };

  constructor(schedule: ErasureSchedule, parts: LogExpiryParts) {
    const now = parts.timers.now();
    this.#schedule = schedule;
    this.#parts = parts;
    // The time of the last snapshot is not stored, and frequent restarts must not postpone the next.
    this.#snapshotAt = now + schedule.checkMs;
    this.#compacted = { through: 0, at: now };
  }

  get isOverdue(): boolean {
    return (
      this.#parts.timers.now() - this.#compacted.at > LATE_INTERVALS * this.#schedule.snapshotMs
    );
  }

  check(): void {
    const { log, timers } = this.#parts;
    const through = log.status().compactedThrough ?? 0;
    if (through > this.#compacted.through) this.#compacted = { through, at: timers.now() };
    if (timers.now() >= this.#snapshotAt) void this.#takeSnapshot();
  }

  async #takeSnapshot(): Promise<void> {
    const { log, timers, logger } = this.#parts;
    const began = timers.now();
    this.#snapshotAt = Number.POSITIVE_INFINITY;
    try {
      await log.snapshot(BACKUP_LIMITS);
      log.endSegment();
      this.#snapshotAt = began + this.#schedule.snapshotMs;
    } catch (error) {
      const fields = { event: "erasure-snapshot-failed", error: messageOf(error) };
      logger.info(fields, "old values stay in the log until a snapshot succeeds");
      this.#snapshotAt = timers.now() + this.#schedule.checkMs;
    }
  }
}
