/** The batches that this node has received from clients of one machine, and is waiting to apply. */
import { OracleError } from "../../lib/base/errors.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import { HELD_BYTES_MAX } from "../../machine/sessions/client-draft.ts";
import { clientIdOf, measureResult } from "../../machine/sessions/client-sessions.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import type { Offer } from "./offer.ts";

export interface ClientBatchesParts {
  readonly machine: DefinedMachine;
  readonly timers: PeerTimers;
  /** Sends a batch to the leader, which may lose it. Returns false if it cannot be sent yet. */
  readonly send: (offer: Offer) => boolean;
}

interface Pending {
  offer: Offer;
  isSent: boolean;
  readonly finish: () => void;
}

const PENDING_MAX = { batches: 16_384, bytes: 64 * 1024 * 1024 };

export class ClientBatches {
  readonly #parts: ClientBatchesParts;
  readonly #pending = new Set<Pending>();
  #bytes = 0;

  constructor(parts: ClientBatchesParts) {
    this.#parts = parts;
  }

  get size(): number {
    return this.#pending.size;
  }

  /**
   * Offers a batch to the leader. Resolves once no further result is to be expected, or after
   * `waitMs`. The client sends the calls again that then have none.
   * @throws OracleError TSO_OVERLOADED
   */
  async run(offer: Offer, waitMs: number): Promise<void> {
    if (this.#isFinished(offer)) return;
    const bytes = offer.batch.calls.reduce((sum, { input }) => sum + input.length, 0);
    if (this.size === PENDING_MAX.batches || this.#bytes + bytes > PENDING_MAX.bytes) {
      throw new OracleError(
        "TSO_OVERLOADED",
        `${this.size} requests with ${this.#bytes} bytes are waiting for machine ${this.#parts.machine.name}; the limits are ${PENDING_MAX.batches} and ${PENDING_MAX.bytes}`,
      );
    }
    await new Promise<void>((resolve) => {
      const finish = (): void => {
        this.#pending.delete(pending);
        this.#bytes -= bytes;
        stopTimer();
        resolve();
      };
      const stopTimer = this.#parts.timers.after(waitMs, finish);
      const pending = { offer, isSent: false, finish };
      this.#pending.add(pending);
      this.#bytes += bytes;
      pending.isSent = this.#parts.send(offer);
    });
  }

  /**
   * Finishes the applied batches, and sends any unsent ones. Call it after the state has changed.
   */
  collect(): void {
    for (const pending of this.#pending) {
      if (this.#isFinished(pending.offer)) pending.finish();
      else if (!pending.isSent) pending.isSent = this.#parts.send(pending.offer);
    }
  }

  onLeaderChange(): void {
    for (const pending of this.#pending) {
      if (pending.isSent) pending.offer = { ...pending.offer, isResent: true };
      pending.isSent = this.#parts.send(pending.offer);
    }
  }

  stop(): void {
    for (const { finish } of this.#pending) finish();
  }

  /**
   * Whether a batch will get no further results. The leader postpones the rest of a batch once its
   * session or its user has no more room.
   */
  #isFinished({ batch }: Offer): boolean {
    const session = this.#parts.machine.state.clients.get(clientIdOf(batch.session));
    if (session === undefined || session.applied >= (batch.calls.at(-1)?.serial ?? 0)) return true;
    if (session.applied < batch.waitingFrom) return false;
    let heldBytes = 0;
    for (const [serial, result] of session.results) {
      if (serial < batch.waitingFrom) continue;
      if (result.type === "failed" && result.code === "TSO_OVERLOADED") return true;
      heldBytes += measureResult(result);
    }
    return heldBytes >= HELD_BYTES_MAX;
  }
}
