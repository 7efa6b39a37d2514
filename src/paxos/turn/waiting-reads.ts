/** Reads that wait until the state machine has applied the slot that they need (rule R3). */
import type { Slot } from "../../lib/base/ids.ts";
import type { ReadResult, RequestNumber } from "../core/model/effects.ts";
import { extend } from "../core/pace.ts";
import type { ReplicaState } from "../core/state.ts";
import type { Answered } from "./actions.ts";

interface WaitingRead {
  readonly id: RequestNumber;
  readonly through: Slot;
  /** The tick at which the read began to wait. */
  readonly sinceTick: number;
}

const NO_ANSWERS: readonly Answered[] = [];

export class WaitingReads {
  readonly #replica: ReplicaState;
  #waiting: WaitingRead[] = [];
  #appliedThrough: Slot;
  /** The tick at which `#appliedThrough` last grew. */
  #progressTick = 0;

  constructor(replica: ReplicaState, appliedThrough: Slot) {
    this.#replica = replica;
    this.#appliedThrough = appliedThrough;
  }

  /** @param results the read results of this turn's step. */
  answer(results: readonly ReadResult[], appliedThrough: Slot, tick: number): readonly Answered[] {
    const answered: Answered[] = [];
    const hasProgress = appliedThrough > this.#appliedThrough;
    this.#appliedThrough = appliedThrough;
    if (hasProgress) this.#progressTick = tick;
    // The first read has waited longest, so if it has not timed out, no other read has.
    if (this.#waiting.length > 0 && (hasProgress || this.#isLate(this.#waiting[0], tick))) {
      const waiting = this.#waiting;
      this.#waiting = [];
      for (const read of waiting) this.#answerOrKeep(read, tick, answered);
    }
    for (const { id, ...result } of results) {
      if (result.type === "ready") {
        this.#answerOrKeep({ id, through: result.through, sinceTick: tick }, tick, answered);
      } else {
        answered.push({
          id,
          ok: result.type === "confirmed",
          reason: result.type === "failed" ? result.reason : undefined,
        });
      }
    }
    return answered.length === 0 ? NO_ANSWERS : answered;
  }

  #answerOrKeep(read: WaitingRead, tick: number, answered: Answered[]): void {
    if (read.through <= this.#appliedThrough) {
      answered.push({ id: read.id, ok: true, through: read.through });
    } else if (this.#isLate(read, tick)) {
      answered.push({ id: read.id, ok: false, reason: "timeout" });
    } else if (this.#waiting.length < this.#replica.options.maxWaitingReads) {
      this.#waiting.push(read);
    } else {
      answered.push({ id: read.id, ok: false, reason: "overloaded" });
    }
  }

  /**
   * A timeout is needed because this node may never receive the decided slot, for example if its
   * disk is full. A read does not time out while the state machine makes progress, and waits longer
   * for a write in flight, which may hold its entries.
   */
  #isLate(read: WaitingRead | undefined, tick: number): boolean {
    if (read === undefined) return false;
    const { options, images } = this.#replica;
    const limit = Math.max(options.readTicks, images.inFlight ? options.diskStallTicks : 0);
    return tick - Math.max(read.sinceTick, this.#progressTick) >= extend(this.#replica, limit);
  }
}
