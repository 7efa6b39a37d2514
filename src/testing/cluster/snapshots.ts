/**
 * The snapshot work of a simulated node, which writes captured snapshots, stages received ones and
 * reads requested chunks. Each step takes time, so that a crash can happen between any two of them.
 * Finished snapshots are on the disk and survive a crash, but staged ones do not.
 */
import { createHash } from "node:crypto";
import type { Slot } from "../../lib/base/ids.ts";
import type { Prng } from "../../lib/base/prng.ts";
import type { Prepared, StateMachine } from "../../log.ts";
import type { SnapshotMeta } from "../../paxos/core/model/snapshot.ts";
import type { Capture, TurnInput } from "../../paxos/turn/actions.ts";
import type { SnapshotWork } from "../../paxos/turn/snapshot-transfer.ts";
import type { SimulatedDisk } from "./disk.ts";

/** A state machine that can be restored from the concatenated chunks of its snapshot. */
export interface RestorableMachine extends StateMachine {
  prepare(snapshot: Uint8Array): Prepared;
}

/** One step of this work. */
export type SnapshotStep =
  | SnapshotWork
  /**
   * A captured snapshot is read and written to the disk. Entries were applied since its capture.
   */
  | { readonly type: "written"; readonly id: string; readonly capture: Capture }
  /** A written snapshot has waited for its witness, and now becomes durable. */
  | ConfirmedStep
  /** The node is notified that its snapshot is durable. */
  | { readonly type: "made"; readonly meta: SnapshotMeta }
  /** A received snapshot is durable, and the machine restores it alongside its current state. */
  | { readonly type: "restore"; readonly meta: SnapshotMeta };

interface ConfirmedStep {
  readonly type: "confirmed";
  readonly meta: SnapshotMeta;
  readonly bytes: Uint8Array;
}

/** The result of a step: an immediate input for the node, or a later step. */
export interface StepResult {
  readonly input?: TurnInput | undefined;
  readonly next?: SnapshotStep | undefined;
}

type SnapshotDisk = Pick<
  SimulatedDisk,
  "addSnapshot" | "snapshotBytes" | "dropSnapshot" | "beginReceiving" | "dropUnloadable"
>;

export class SimulatedSnapshots {
  readonly #disk: SnapshotDisk;
  readonly #machine: RestorableMachine;
  readonly #random: Prng;
  readonly #mayFinish: (at: Slot) => boolean;
  /** The next step of a snapshot that waits for its witness. A crash discards that snapshot. */
  #waiting: ConfirmedStep | undefined;
  #staged: { readonly id: string; readonly chunks: Uint8Array[] } | undefined;
  /** The virtual time at which the last scheduled step is done. */
  busyUntil = 0;

  /** @param mayFinish see `Turn.mayFinishSnapshot` */
  constructor(
    disk: SnapshotDisk,
    machine: RestorableMachine,
    random: Prng,
    mayFinish = (_at: Slot): boolean => true,
  ) {
    this.#disk = disk;
    this.#machine = machine;
    this.#random = random;
    this.#mayFinish = mayFinish;
  }

  get isWaiting(): boolean {
    return this.#waiting !== undefined;
  }

  /** Returns the next step of a snapshot whose wait has ended. Call this after every turn. */
  takeConfirmed(): SnapshotStep | undefined {
    const step = this.#waiting;
    if (step === undefined || !this.#mayFinish(step.meta.slot)) return undefined;
    this.#waiting = undefined;
    return step;
  }

  /** The first step for a snapshot that a turn has captured. */
  captured(capture: Capture): SnapshotStep {
    const id = Array.from({ length: 4 }, () =>
      this.#random
        .below(2 ** 32)
        .toString(16)
        .padStart(8, "0"),
    ).join("");
    return { type: "written", id, capture };
  }

  carryOut(step: SnapshotStep): StepResult {
    switch (step.type) {
      case "written": {
        const { view, ...point } = step.capture;
        const bytes = Buffer.concat([...(view.chunks() as Iterable<Uint8Array>)]);
        view.release();
        const meta = { id: step.id, ...point, bytes: bytes.length, sha256: sha256(bytes) };
        const confirmed = { type: "confirmed", meta, bytes } as const;
        if (this.#mayFinish(meta.slot)) return this.carryOut(confirmed);
        this.#waiting = confirmed;
        return {};
      }
      case "confirmed":
        this.#disk.addSnapshot(step.meta, step.bytes);
        return { next: { type: "made", meta: step.meta } };
      case "made":
        return { input: { type: "snapshot-made", meta: step.meta } };
      case "stage":
        if (this.#staged?.id === step.meta.id) return {};
        this.#disk.beginReceiving(step.meta.id);
        this.#staged = { id: step.meta.id, chunks: [] };
        return {};
      case "store": {
        if (this.#staged?.id !== step.id) return {};
        this.#staged.chunks.push(step.bytes);
        return {
          input: {
            type: "snapshot-stored",
            id: step.id,
            bytes: this.#staged.chunks.reduce((sum, { length }) => sum + length, 0),
          },
        };
      }
      case "finish": {
        const bytes = Buffer.concat(this.#staged?.id === step.meta.id ? this.#staged.chunks : []);
        this.#staged = undefined;
        if (bytes.length !== step.meta.bytes || sha256(bytes) !== step.meta.sha256) {
          return { input: { type: "snapshot-refused", id: step.meta.id, reason: "damaged" } };
        }
        this.#disk.addSnapshot(step.meta, bytes);
        return { next: { type: "restore", meta: step.meta } };
      }
      case "restore": {
        const bytes = this.#disk.snapshotBytes(step.meta.id);
        if (bytes === undefined || sha256(bytes) !== step.meta.sha256) {
          this.#disk.dropUnloadable(step.meta.id);
          return { input: { type: "snapshot-refused", id: step.meta.id, reason: "disk" } };
        }
        return {
          input: {
            type: "snapshot-staged",
            meta: step.meta,
            prepared: this.#machine.prepare(bytes),
          },
        };
      }
      case "drop":
        if (this.#staged?.id === step.id) this.#staged = undefined;
        this.#disk.dropSnapshot(step.id);
        return {};
      case "check": {
        const { id } = step.meta;
        const bytes = this.#disk.snapshotBytes(id);
        const isIntact = bytes !== undefined && sha256(bytes) === step.meta.sha256;
        return { input: { type: "snapshot-checked", id, isIntact } };
      }
      case "read": {
        const { snapshot, position, length } = step.request;
        const bytes = this.#disk.snapshotBytes(snapshot)?.subarray(position, position + length);
        return { input: { type: "snapshot-read", piece: step.request, bytes } };
      }
    }
  }
}

function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
