/**
 * Monitors free disk space (rule F6). A write to a full disk stops the node, so the node stops
 * accepting entries while there is still room for its votes. Once free space has fallen below a
 * limit, it must rise 25% above the limit for the node to recover. Without this margin, a disk near
 * the limit would move leadership back and forth.
 */

import { messageOf } from "../../lib/base/errors.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { integerOption } from "../../lib/base/options.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { DiskRoom } from "../core/model/effects.ts";
import type { LogStorage } from "../storage/log-storage.ts";

/**
 * Free disk space thresholds for a node. It checks them every second, and leaves either state when
 * it has 25% more free space than the threshold.
 */
export interface DiskRoomOptions {
  /**
   * With fewer than this many bytes free, a leader transfers leadership to a node that has more. It
   * accepts only small entries (`core.lowDiskEntryBytes`), at a limited rate. Other proposals are
   * `not-applied` with the reason `disk-low`.
   * @defaultValue 256 MiB, or twice the default of `noneBytes` if that is larger
   */
  readonly lowBytes?: number | undefined;
  /**
   * With fewer than this many bytes free, the node accepts no entries and does not lead, but it
   * still votes. Must not exceed `lowBytes`.
   * @defaultValue 96 MiB, or three segments if they are larger than 32 MiB
   */
  readonly noneBytes?: number | undefined;
}

export interface DiskRoomLimits {
  readonly lowBytes: number;
  readonly noneBytes: number;
}

const MIB = 1024 * 1024;
const BYTES_MAX = 2 ** 50;
const CHECK_MS = 1_000;
/** Free space must reach this multiple of a limit before it counts as above the limit again. */
const MARGIN = 1.25;

/**
 * @param reserveBytes the space that a single write may allocate (`LogStorage.reserveBytes`).
 * @throws OracleError TSO_INVALID_OPTION with the option, its value and the limit.
 */
export function resolveDiskRoom(options: DiskRoomOptions = {}, reserveBytes = 0): DiskRoomLimits {
  const none = Math.max(96 * MIB, 1.5 * reserveBytes);
  const { lowBytes = Math.max(256 * MIB, 2 * none), noneBytes = Math.min(none, lowBytes) } =
    options;
  integerOption("diskRoom.lowBytes", lowBytes, { from: 0, through: BYTES_MAX });
  integerOption("diskRoom.noneBytes", noneBytes, { from: 0, through: lowBytes });
  return { lowBytes, noneBytes };
}

/**
 * Classifies the free space.
 * @param before the previous result, which determines whether `MARGIN` applies.
 */
export function roomOf(
  freeBytes: number,
  { lowBytes, noneBytes }: DiskRoomLimits,
  before: DiskRoom,
): DiskRoom {
  const none = before === "none" ? noneBytes * MARGIN : noneBytes;
  const low = before === "enough" ? lowBytes : lowBytes * MARGIN;
  if (freeBytes < none) return "none";
  return freeBytes < low ? "low" : "enough";
}

export interface DiskSpaceMonitorParts {
  readonly storage: LogStorage;
  readonly limits: DiskRoomLimits;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  /** Called only when the value changes. The initial value is `enough`. */
  readonly onRoom: (room: DiskRoom) => void;
}

export class DiskSpaceMonitor {
  readonly #parts: DiskSpaceMonitorParts;
  #room: DiskRoom = "enough";
  /** The free space at the last successful check, or `undefined` before the first one. */
  freeBytes: number | undefined;
  #cancel: () => void = () => undefined;
  #isStopped = false;
  /** Whether reading the free space has ever failed. The warning is logged only once. */
  #isUnreadable = false;

  /** Checks the free space immediately, and then every second. */
  constructor(parts: DiskSpaceMonitorParts) {
    this.#parts = parts;
    void this.#check();
  }

  get room(): DiskRoom {
    return this.#room;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel();
  }

  async #check(): Promise<void> {
    const { storage, timers } = this.#parts;
    const freeBytes = await storage.freeBytes().catch((error: unknown) => this.#warn(error));
    if (this.#isStopped) return;
    if (freeBytes !== undefined) this.#update(freeBytes);
    this.#cancel = timers.after(CHECK_MS, () => void this.#check());
  }

  #update(freeBytes: number): void {
    this.freeBytes = freeBytes;
    const { limits, logger, onRoom } = this.#parts;
    const room = roomOf(freeBytes, limits, this.#room);
    if (room === this.#room) return;
    this.#room = room;
    if (room === "enough") {
      logger.info({ event: "disk-has-room", freeBytes }, "the disk has enough free space again");
    } else if (room === "low") {
      logger.warn(
        { event: "disk-low", freeBytes, limit: limits.lowBytes },
        "the disk is nearly full: only small entries are accepted",
      );
    } else {
      logger.error(
        { event: "disk-full", freeBytes, limit: limits.noneBytes },
        "the disk is full: this node still votes, but accepts no entries and does not lead until space is freed",
      );
    }
    onRoom(room);
  }

  /** The last known state is kept. If the disk has failed, the next write stops the node. */
  #warn(error: unknown): undefined {
    if (!this.#isUnreadable) {
      this.#parts.logger.warn(
        { event: "disk-space-unknown", error: messageOf(error) },
        "cannot determine the free disk space",
      );
    }
    this.#isUnreadable = true;
  }
}
