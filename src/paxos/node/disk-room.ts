/**
 * Watches the free space of the disk (rule F6). A write to a full disk stops the node, so the node
 * stops taking entries while there is still room for its votes. A limit counts as passed again only
 * with a quarter more free: otherwise a disk at the limit would move leadership back and forth.
 */

import { messageOf } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { integerOption } from "../../base/options.ts";
import type { PeerTimers } from "../../timers.ts";
import type { DiskRoom } from "../core/model/effects.ts";
import type { LogStorage } from "../storage/log-storage.ts";

/** How much free space a node needs. */
export interface DiskRoomOptions {
  /**
   * With less than this many bytes free, a leader hands leadership to a node that has more. It
   * takes only small entries (`core.lowDiskEntryBytes`); other proposals are `not-applied`, with
   * the reason `disk-low`.
   * @defaultValue 256 MiB, or more for a storage with large segments: twice `noneBytes`
   */
  readonly lowBytes?: number | undefined;
  /**
   * With less than this many bytes free, the node takes no entries and does not lead; it still
   * votes. At most `lowBytes`.
   * @defaultValue 96 MiB, or three segments if they are larger than 32 MiB
   */
  readonly noneBytes?: number | undefined;
}

export interface DiskRoomLimits {
  readonly lowBytes: number;
  readonly noneBytes: number;
}

const MIB = 1024 * 1024;
const LARGEST = 2 ** 50;
const CHECK_MS = 1_000;
/** Free space must reach this multiple of a limit before it counts as above the limit again. */
const MARGIN = 1.25;

/**
 * @param reserveBytes what the storage may take at once: `LogStorage.reserveBytes`.
 * @throws OracleError TSO_INVALID_OPTION with the option, its value and the limit.
 */
export function resolveDiskRoom(options: DiskRoomOptions = {}, reserveBytes = 0): DiskRoomLimits {
  const none = Math.max(96 * MIB, 1.5 * reserveBytes);
  const { lowBytes = Math.max(256 * MIB, 2 * none), noneBytes = Math.min(none, lowBytes) } =
    options;
  integerOption("diskRoom.lowBytes", lowBytes, { from: 0, through: LARGEST });
  integerOption("diskRoom.noneBytes", noneBytes, { from: 0, through: lowBytes });
  return { lowBytes, noneBytes };
}

/** @param before the previous result. */
export function roomOf(
  freeBytes: number,
  { lowBytes, noneBytes }: DiskRoomLimits,
  before: DiskRoom,
): DiskRoom {
  const none = before === "none" ? noneBytes * MARGIN : noneBytes;
  const low = before === "enough" ? lowBytes : lowBytes * MARGIN;
  return freeBytes < none ? "none" : freeBytes < low ? "low" : "enough";
}

export interface RoomWatchParts {
  readonly storage: LogStorage;
  readonly limits: DiskRoomLimits;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  /** Called only when it changes; it begins as `enough`. */
  readonly onRoom: (room: DiskRoom) => void;
}

export class RoomWatch {
  readonly #parts: RoomWatchParts;
  #room: DiskRoom = "enough";
  /** At the last check; `undefined` until one has succeeded. */
  freeBytes: number | undefined;
  #cancel: () => void = () => undefined;
  #isStopped = false;
  /** Whether the warning about unreadable free space was logged. It is logged once. */
  #isUnreadable = false;

  /** Checks at once, and then every second. */
  constructor(parts: RoomWatchParts) {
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
    if (room === "enough")
      logger.info({ event: "disk-has-room", freeBytes }, "the disk has room again");
    else if (room === "low")
      logger.warn(
        { event: "disk-low", freeBytes, limit: limits.lowBytes },
        "the disk is nearly full: only small entries are taken",
      );
    else
      logger.error(
        { event: "disk-full", freeBytes, limit: limits.noneBytes },
        "the disk is full but for votes: this node takes no entries and does not lead",
      );
    onRoom(room);
  }

  /** The last known state stays: if the disk has failed, the next write stops the node. */
  #warn(error: unknown): undefined {
    if (!this.#isUnreadable)
      this.#parts.logger.warn(
        { event: "disk-space-unknown", error: messageOf(error) },
        "the free space of the disk cannot be read",
      );
    this.#isUnreadable = true;
  }
}
