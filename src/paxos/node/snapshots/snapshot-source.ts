/** Serves local snapshots to peers, and verifies snapshots that could not be used. */

import { messageOf, OracleError } from "../../../lib/base/errors.ts";
import { failpoint, failpointsArmed } from "../../../lib/base/failpoints.ts";
import type { SnapshotMeta } from "../../core/model/snapshot.ts";
import { ReusedBuffers } from "../../core/reused-buffers.ts";
import type { SnapshotInput } from "../../turn/actions.ts";
import type { SnapshotPiece } from "../../turn/snapshot-transfer.ts";
import { IO_BYTES, type SnapshotStoreParts, WorkPacer } from "./snapshot-io.ts";
import type { SnapshotLoader } from "./snapshot-loader.ts";

export class SnapshotSource {
  readonly #parts: SnapshotStoreParts;
  readonly #loader: SnapshotLoader;
  readonly #report: (input: SnapshotInput) => void;
  /** The queue of reads for peers, which run in order. */
  #serving: Promise<void> = Promise.resolve();
  #checking: Promise<void> = Promise.resolve();
  /** The bytes most recently read for a peer. They are always stored in `#buffer`. */
  #readAhead: { readonly id: string; readonly at: number; readonly bytes: Uint8Array } | undefined;

  #buffer: Uint8Array | undefined;
  readonly #chunkBuffers = new ReusedBuffers();

  constructor(
    parts: SnapshotStoreParts,
    loader: SnapshotLoader,
    report: (input: SnapshotInput) => void,
  ) {
    this.#parts = parts;
    this.#loader = loader;
    this.#report = report;
  }

  /** Resolves when all reads in flight have finished. */
  get idle(): Promise<unknown> {
    return Promise.all([this.#serving, this.#checking]);
  }

  serve(piece: SnapshotPiece): void {
    this.#serving = this.#serving.then(() => this.#serve(piece));
  }

  /** Must not be called again before `snapshot-checked` has been reported. */
  check(meta: SnapshotMeta): void {
    this.#checking = this.#check(meta);
  }

  async #serve(piece: SnapshotPiece): Promise<void> {
    try {
      if (failpointsArmed()) await failpoint("snapshot/serving");
      this.#report({ type: "snapshot-read", piece, bytes: await this.#read(piece) });
    } catch (error) {
      // A snapshot that was deleted in the meantime is not an error. After any other failure, the
      // snapshot is verified.
      if (!(error instanceof OracleError && error.code === "TSO_INVALID_ARGUMENT")) {
        this.#parts.logger.debug(
          { event: "snapshot-not-served", peer: piece.to, error: messageOf(error) },
          "cannot read a snapshot that a peer requested",
        );
      }
      this.#report({ type: "snapshot-read", piece, bytes: undefined });
    }
  }

  /** S5. Verifies a snapshot because a peer found it damaged or part of it was unreadable. */
  async #check(meta: SnapshotMeta): Promise<void> {
    const { failures, logger, storage } = this.#parts;
    const { id, slot, bytes } = meta;
    const isIntact = await this.#loader.isIntact(
      meta,
      new WorkPacer(this.#parts.timers, { isBackground: true }),
    );
    if (isIntact === undefined) return;
    if (isIntact) {
      logger.info(
        { event: "snapshot-checked", slot, id, bytes },
        "a peer could not use a snapshot, but the local copy is intact",
      );
    }
    // The snapshot may have been deleted during the check, because newer ones replaced it.
    else if (storage.snapshots().some((each) => each.id === id)) {
      failures.begin(
        "snapshot-damaged",
        "a snapshot on this disk is damaged: taking a new one from memory",
        { slot, id, bytes },
      );
    }
    this.#report({ type: "snapshot-checked", id, isIntact });
  }

  /** Peers request small chunks, mostly in order, so one disk read covers several chunks. */
  async #read({ snapshot, position, length }: SnapshotPiece): Promise<Uint8Array> {
    const known = this.#readAhead;
    const isInside =
      known?.id === snapshot &&
      position >= known.at &&
      position + length <= known.at + known.bytes.length;
    if (known !== undefined && isInside) {
      return this.#chunkBuffers.copy(
        known.bytes.subarray(position - known.at, position - known.at + length),
      );
    }
    this.#readAhead = undefined;
    const wanted = Math.max(length, IO_BYTES);
    if ((this.#buffer?.length ?? 0) < wanted) this.#buffer = new Uint8Array(wanted);
    const bytes = await this.#parts.storage.readSnapshot(snapshot, position, wanted, this.#buffer);
    this.#readAhead = { id: snapshot, at: position, bytes };
    return this.#chunkBuffers.copy(bytes.subarray(0, length));
  }
}
