/** Reads local snapshots, either to restore the state machine or to verify them. */
import { createHash } from "node:crypto";
import { messageOf, OracleError } from "../../../lib/base/errors.ts";
import { SnapshotReader } from "../../../lib/disk/snapshot-format.ts";
import type { Prepared } from "../../../log.ts";
import type { Image } from "../../core/model/image.ts";
import type { SnapshotMeta } from "../../core/model/snapshot.ts";
import {
  DiskFailure,
  IO_BYTES,
  onDisk,
  type SnapshotStoreParts,
  type SnapshotTask,
  WorkPacer,
} from "./snapshot-io.ts";

/** The node is stopping, so the state that is being built is no longer needed. */
export class LoaderStopped extends Error {
  override readonly name = "LoaderStopped";
}

export class SnapshotLoader {
  readonly #parts: SnapshotStoreParts;
  readonly #tasks: Set<SnapshotTask>;
  #isStopped = false;
  /** Cancels the wait for the state machine. */
  #stopWaiting: () => void = () => undefined;

  /** @param tasks the set in which the loader lists the snapshot that it is loading. */
  constructor(parts: SnapshotStoreParts, tasks: Set<SnapshotTask>) {
    this.#parts = parts;
    this.#tasks = tasks;
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopWaiting();
  }

  /**
   * Restores the state machine from the newest readable snapshot when a node starts. Keeps the
   * previous snapshot if the log reaches back to it, and deletes all others.
   * @returns undefined if the log is complete without a snapshot, if no snapshot can be read, or if
   * the loader was stopped.
   * @throws any error of the state machine; OracleError TSO_STORAGE if no snapshot can be read and
   * there is no peer that could send one.
   */
  async restoreNewest({
    compactedThrough,
    decidedThrough,
    configuration,
  }: Image): Promise<SnapshotMeta | undefined> {
    const { storage, logger } = this.#parts;
    const restored = await this.#restoreFirst(
      storage
        .snapshots()
        .filter(({ slot }) => slot >= compactedThrough && slot <= decidedThrough)
        .toReversed(),
    );
    if (this.#isStopped) return restored;
    if (restored !== undefined) {
      const older = storage
        .snapshots()
        .findLast(({ slot }) => slot >= compactedThrough && slot < restored.slot);
      for (const { id } of storage.snapshots()) {
        if (id !== restored.id && id !== older?.id) await storage.dropSnapshot(id);
      }
    } else if (compactedThrough > 0) {
      const what = `the log begins after entry ${compactedThrough}, and no snapshot of the earlier state can be read`;
      if (configuration.members.length === 1) {
        throw new OracleError(
          "TSO_STORAGE",
          `${what}: this is the only node, so restore its directory from a copy`,
        );
      }
      logger.error(
        { event: "snapshot-missing", compactedThrough },
        `${what}: this node votes, but applies nothing until a peer has sent it a snapshot`,
      );
    }
    return restored;
  }

  async #restoreFirst(candidates: readonly SnapshotMeta[]): Promise<SnapshotMeta | undefined> {
    for (const meta of candidates) {
      try {
        (
          await this.prepare(meta, new WorkPacer(this.#parts.timers, { isBackground: false }))
        ).install();
        return meta;
      } catch (error) {
        if (error instanceof LoaderStopped) return undefined;
        if (!(error instanceof DiskFailure)) throw error;
        this.#parts.logger.error(
          {
            event: "snapshot-unreadable",
            slot: meta.slot,
            id: meta.id,
            error: messageOf(error.cause),
          },
          "a snapshot cannot be read",
        );
      }
    }
    return undefined;
  }

  /**
   * Builds the snapshot's state alongside the live state.
   * @throws DiskFailure, LoaderStopped, or any error of the state machine.
   */
  async prepare(meta: SnapshotMeta, pacer: WorkPacer): Promise<Prepared> {
    const task: SnapshotTask = { type: "restoring", slot: meta.slot, bytes: 0, of: meta.bytes };
    this.#tasks.add(task);
    const sink = this.#parts.machine.stage();
    let isComplete = false;
    try {
      const reader = new SnapshotReader();
      const buffer = new Uint8Array(Math.min(IO_BYTES, meta.bytes));
      while (task.bytes < meta.bytes) {
        const data = await onDisk(() => this.#readData(meta, task.bytes, buffer));
        const chunks = reader.push(data);
        // `next` decodes, so it throws for damaged bytes.
        const next = () => onDisk(async () => chunks.next());
        for (let chunk = await next(); chunk.done !== true; chunk = await next()) {
          await this.#unlessStopped(sink.write(chunk.value));
          await pacer.pauseIfDue();
        }
        task.bytes += data.length;
      }
      await onDisk(async () => reader.end());
      isComplete = true;
      return await this.#unlessStopped(sink.finish(), (late) => late.discard());
    } finally {
      this.#tasks.delete(task);
      if (!isComplete) sink.discard();
    }
  }

  /**
   * Whether every byte can be read, and the checksum matches.
   * @returns undefined if the loader was stopped.
   */
  async isIntact(
    { id, bytes, sha256 }: SnapshotMeta,
    pacer: WorkPacer,
  ): Promise<boolean | undefined> {
    const hash = createHash("sha256");
    const buffer = new Uint8Array(IO_BYTES);
    for (let at = 0; at < bytes;) {
      if (this.#isStopped) return undefined;
      const data = await this.#parts.storage
        .readSnapshot(id, at, IO_BYTES, buffer)
        .catch(() => undefined);
      if (data === undefined || data.length === 0) return false;
      hash.update(data);
      at += data.length;
      await pacer.pauseIfDue();
    }
    return hash.digest("hex") === sha256;
  }

  /**
   * Waits for `answer` unless the loader stops first. A state machine may never respond, and `stop`
   * must not wait for it.
   * @param discard called with a result that arrives after the loader has stopped.
   */
  #unlessStopped<T>(answer: T | Promise<T>, discard?: (late: T) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#stopWaiting = () => reject(new LoaderStopped());
      if (this.#isStopped) this.#stopWaiting();
      Promise.resolve(answer).then((value) => {
        if (this.#isStopped) discard?.(value);
        resolve(value);
      }, reject);
    });
  }

  async #readData(
    { id, bytes }: SnapshotMeta,
    position: number,
    buffer: Uint8Array,
  ): Promise<Uint8Array> {
    const data = await this.#parts.storage.readSnapshot(id, position, buffer.length, buffer);
    if (data.length === 0) {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `the snapshot file ends at byte ${position} of ${bytes}`,
      );
    }
    return data;
  }
}
