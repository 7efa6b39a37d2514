/**
 * Writes captured states to the disk and stores snapshots received from peers. A disk failure here
 * does not stop the node, because its log is complete without the new snapshot.
 */
import { OracleError } from "../../../lib/base/errors.ts";
import { failpoint, failpointsArmed } from "../../../lib/base/failpoints.ts";
import type { Image } from "../../core/model/image.ts";
import type { SnapshotMeta } from "../../core/model/snapshot.ts";
import type { SnapshotSink } from "../../storage/log-storage.ts";
import type { Capture, TurnInput } from "../../turn/actions.ts";
import type { SnapshotWork } from "../../turn/snapshot-transfer.ts";
import { SnapshotFailures } from "./snapshot-failures.ts";
import {
  concatenate,
  DiskFailure,
  hasRoom,
  isFull,
  isTight,
  onDisk,
  type SnapshotStoreParts,
  type SnapshotTask,
  WorkPacer,
} from "./snapshot-io.ts";
import { LoaderStopped, SnapshotLoader } from "./snapshot-loader.ts";
import { SnapshotSource } from "./snapshot-source.ts";
import { SnapshotWriter } from "./snapshot-writer.ts";

/** Received chunks that are combined into one write. */
interface Write {
  readonly type: "write";
  readonly id: string;
  chunks: Uint8Array[];
}

/** An operation on the snapshot that is being received from a peer. */
type Receiving = Exclude<SnapshotWork, { readonly type: "read" | "check" | "store" }> | Write;

/** The bytes that a peer sent do not match the snapshot's checksum. */
class DamagedSnapshot extends DiskFailure {}

export class SnapshotStore {
  readonly #parts: SnapshotStoreParts;
  readonly #tasks = new Set<SnapshotTask>();
  readonly #writer: SnapshotWriter;
  readonly #loader: SnapshotLoader;
  readonly #source: SnapshotSource;
  #put: (input: TurnInput) => void = () => undefined;
  #fail: (fault: unknown) => void = () => undefined;
  #capturing: Promise<void> = Promise.resolve();
  /** The queue of operations on the incoming snapshot, which run in order. */
  #receiving: Promise<void> = Promise.resolve();
  /**
   * The last operation in `#receiving`, if it is a write that has not started. Further chunks are
   * added to it.
   */
  #unwritten: Write | undefined;
  /** All writes that have not started. */
  readonly #waiting = new Set<Write>();
  /** The snapshot that is being received from a peer. */
  #received:
    | {
        readonly meta: SnapshotMeta;
        readonly sink: SnapshotSink;
        readonly began: number;
        bytes: number;
      }
    | undefined;
  #isStopped = false;
  /** How many snapshots of the state machine were taken or failed since the node started. */
  readonly #counts = { taken: 0, failed: 0 };

  constructor(parts: Omit<SnapshotStoreParts, "failures">) {
    const now = () => parts.timers.now();
    this.#parts = { ...parts, failures: new SnapshotFailures(parts.logger, now) };
    this.#writer = new SnapshotWriter(this.#parts, this.#tasks);
    this.#loader = new SnapshotLoader(this.#parts, this.#tasks);
    this.#source = new SnapshotSource(this.#parts, this.#loader, (input) => this.#report(input));
  }

  /**
   * @param put passes a result to the next turn.
   * @param fail stops the node after the state machine has thrown.
   */
  attach(put: (input: TurnInput) => void, fail: (fault: unknown) => void): void {
    this.#put = put;
    this.#fail = fail;
  }

  get tasks(): readonly SnapshotTask[] {
    return [...this.#tasks];
  }

  get counts(): { readonly taken: number; readonly failed: number } {
    return this.#counts;
  }

  /** Messages that explain why this node cannot take, store or serve snapshots. */
  get problems(): readonly string[] {
    return this.#parts.failures.problems;
  }

  /**
   * Returns when all file operations have finished, without waiting for the state machine. A
   * partially received snapshot is closed with the storage and deleted at the next start.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#writer.stop();
    this.#loader.stop();
    await Promise.all([this.#capturing, this.#receiving, this.#source.idle]);
  }

  /** See `SnapshotLoader.restoreNewest`. */
  restoreNewest(image: Image): Promise<SnapshotMeta | undefined> {
    return this.#loader.restoreNewest(image);
  }

  /** Returns the snapshot before the given one, if it is still on the disk. */
  olderThan({ slot }: SnapshotMeta): SnapshotMeta | undefined {
    return this.#parts.storage.snapshots().findLast((meta) => meta.slot < slot);
  }

  /**
   * Must not be called again before `snapshot-made` or `snapshot-skipped` has been reported.
   * @param confirm see `SnapshotWriter.write`.
   */
  capture(capture: Capture, confirm: () => Promise<boolean>): void {
    this.#capturing = this.#capture(capture, confirm).catch((error: unknown) => this.#fail(error));
  }

  async #capture(capture: Capture, confirm: () => Promise<boolean>): Promise<void> {
    const { logger, failures } = this.#parts;
    const began = this.#parts.timers.now();
    try {
      const meta = await this.#writer.write(capture, confirm);
      if (meta === undefined) {
        if (!this.#isStopped) this.#counts.failed += 1; // the disk has no room
        return this.#report({ type: "snapshot-skipped", isTight: true });
      }
      this.#counts.taken += 1;
      failures.end("snapshot-not-written", "snapshot-damaged");
      const ms = Math.round(this.#parts.timers.now() - began);
      logger.info(
        { event: "snapshot-taken", slot: meta.slot, bytes: meta.bytes, ms },
        "a snapshot was taken",
      );
      this.#report({
        type: "snapshot-made",
        meta,
        isTight: await isTight(this.#parts, meta.bytes),
      });
    } catch (error) {
      if (error instanceof DiskFailure) {
        this.#counts.failed += 1;
        failures.begin(
          "snapshot-not-written",
          "cannot write a snapshot; the log continues without it",
          { slot: capture.slot, error: error.message },
        );
        return this.#report({ type: "snapshot-skipped", isTight: isFull(error) });
      }
      if (!this.#isStopped) this.#fail(error);
    } finally {
      capture.view.release();
    }
  }

  carryOut(work: SnapshotWork): void {
    if (work.type === "read") {
      this.#source.serve(work.request);
    } else if (work.type === "check") {
      this.#source.check(work.meta);
    } else if (work.type === "store") {
      if (this.#unwritten !== undefined) return void this.#unwritten.chunks.push(work.bytes);
      this.#unwritten = { type: "write", id: work.id, chunks: [work.bytes] };
      this.#waiting.add(this.#unwritten);
      this.#enqueue(this.#unwritten);
    } else {
      this.#unwritten = undefined;
      if (work.type === "drop") this.#release(work.id);
      this.#enqueue(work);
    }
  }

  #enqueue(work: Receiving): void {
    this.#receiving = this.#receiving
      .then(() => this.#receive(work))
      .catch((error: unknown) => this.#fail(error));
  }

  /**
   * Frees the queued chunks of a snapshot that will be deleted. While the disk is stalled, a node
   * abandons one snapshot after another, and their chunks would otherwise accumulate in memory.
   */
  #release(id: string): void {
    for (const write of this.#waiting) if (write.id === id) write.chunks = [];
  }

  #report(input: TurnInput): void {
    if (!this.#isStopped) this.#put(input);
  }

  async #receive(work: Receiving): Promise<void> {
    if (work === this.#unwritten) this.#unwritten = undefined; // later chunks start a new write
    if (work.type === "write") this.#waiting.delete(work);
    if (this.#isStopped) return;
    const id = "id" in work ? work.id : work.meta.id;
    try {
      switch (work.type) {
        case "stage":
          return await this.#begin(work.meta);
        case "write":
          return await this.#write(work);
        case "finish":
          return await this.#finish(work.meta);
        case "drop":
          await this.#discard(id);
          await onDisk(() => this.#parts.storage.dropSnapshot(id));
      }
    } catch (error) {
      if (error instanceof LoaderStopped) return;
      if (!(error instanceof DiskFailure)) throw error; // the state machine threw
      const isDamaged = error instanceof DamagedSnapshot;
      this.#parts.failures.begin(
        "snapshot-not-stored",
        isDamaged
          ? "a snapshot from a peer is damaged: requesting it from another peer"
          : "a snapshot from a peer cannot be stored",
        { id, error: error.message },
      );
      await this.#discard(id).catch(() => undefined); // the next start deletes what is left
      const diskReason = isFull(error) ? "no-room" : "disk";
      const reason = isDamaged ? "damaged" : diskReason;
      this.#report({ type: "snapshot-refused", id, reason });
    }
  }

  async #begin(meta: SnapshotMeta): Promise<void> {
    const { storage, logger } = this.#parts;
    if (this.#received?.meta.id === meta.id) return;
    if (this.#received !== undefined) await this.#discard(this.#received.meta.id);
    if (!(await hasRoom(this.#parts, meta.bytes))) {
      return this.#report({ type: "snapshot-refused", id: meta.id, reason: "no-room" });
    }
    logger.info(
      { event: "snapshot-receiving", slot: meta.slot, bytes: meta.bytes },
      "receiving a snapshot from a peer",
    );
    await onDisk(() => storage.dropSnapshot(meta.id)); // an unreadable copy may exist
    this.#received = {
      meta,
      sink: await onDisk(() => storage.stageSnapshot(meta.id)),
      began: this.#parts.timers.now(),
      bytes: 0,
    };
  }

  async #write({ id, chunks }: Write): Promise<void> {
    const received = this.#received;
    if (received?.meta.id !== id || chunks.length === 0) return;
    if (failpointsArmed()) await failpoint("snapshot/storing");
    const bytes = concatenate(chunks);
    await onDisk(() => received.sink.write(bytes));
    received.bytes += bytes.length;
    this.#report({ type: "snapshot-stored", id, bytes: received.bytes });
  }

  async #finish(meta: SnapshotMeta): Promise<void> {
    const received = this.#received;
    if (received?.meta.id !== meta.id) return;
    this.#received = undefined;
    await onDisk(() => received.sink.finish(meta)).catch((error: unknown) => {
      const { cause, message } = error as DiskFailure;
      const isDamaged = cause instanceof OracleError && cause.code === "TSO_WRONG_FORMAT";
      throw isDamaged ? new DamagedSnapshot(message, { cause }) : error;
    });
    if (failpointsArmed()) await failpoint("snapshot/whole");
    const ms = Math.round(this.#parts.timers.now() - received.began);
    this.#parts.logger.info(
      { event: "snapshot-received", slot: meta.slot, bytes: meta.bytes, ms },
      "stored a snapshot from a peer",
    );
    try {
      const prepared = await this.#loader.prepare(
        meta,
        new WorkPacer(this.#parts.timers, { isBackground: true }),
      );
      if (failpointsArmed()) await failpoint("snapshot/staged");
      if (this.#isStopped) return prepared.discard();
      this.#parts.failures.end("snapshot-not-stored");
      this.#report({ type: "snapshot-staged", meta, prepared });
    } catch (error) {
      if (error instanceof DiskFailure) {
        await onDisk(() => this.#parts.storage.dropSnapshot(meta.id));
      }
      throw error;
    }
  }

  /** Deletes the part of this snapshot that has been received. */
  async #discard(id: string): Promise<void> {
    if (this.#received?.meta.id !== id) return;
    const { sink } = this.#received;
    this.#received = undefined;
    await onDisk(() => sink.discard());
  }
}
