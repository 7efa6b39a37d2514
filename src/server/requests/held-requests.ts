/**
 * Holds the requests that reach a new leader during its wait (see `Gate.opening`). A refusal would
 * make the client back off, for longer than the wait lasts.
 */
import { Status } from "../../lib/grpc/core/status.ts";
import type { Gate } from "../leader/gate.ts";
import { type Failure, notApplied } from "../shared/answer.ts";
import type { PendingRequests } from "./pending-requests.ts";

export interface HeldRequest {
  /** If the caller has given up, the request is dropped, because its numbers would be lost. */
  readonly isAwaited?: boolean;
  failed(failure: Failure): void;
}

const ABANDONED = { type: "not-applied", reason: "aborted" } as const;

export class HeldRequests {
  readonly #gate: Gate;
  readonly #pending: PendingRequests;
  readonly #reportBug: (error: unknown) => string;

  constructor(gate: Gate, pending: PendingRequests, reportBug: (error: unknown) => string) {
    this.#gate = gate;
    this.#pending = pending;
    this.#reportBug = reportBug;
  }

  /** Whether the next request must be held. Without room, it is answered as during the take-over. */
  get isHolding(): boolean {
    return this.#gate.opening !== undefined && this.#pending.overload() === undefined;
  }

  /**
   * Calls `resume` when the wait has ended, whether or not this node still leads. Until then, the
   * request counts as pending. Requests resume in the order of their arrival. Call it only while
   * `isHolding`.
   */
  add(request: HeldRequest, resume: () => void): void {
    this.#pending
      .run(async () => this.#gate.opening)
      .then(() => {
        if (request.isAwaited === false) request.failed(notApplied(ABANDONED, "").failure);
        else resume();
      })
      .catch((error: unknown) =>
        request.failed({ code: Status.INTERNAL, details: this.#reportBug(error) }),
      );
  }
}
