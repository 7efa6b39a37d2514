/** Sends copies of a request until its outcome is known. */

import { Backoff } from "../../../lib/base/backoff.ts";
import { isError } from "../../../lib/base/errors.ts";
/** The time after which the outcome of a write is reported as unknown, in ms. */
export const SETTLE_MS = 10_000;
/**
 * If no copy is answered within this time, in ms, another one is sent. Earlier copies stay in
 * flight and their responses still count, because a busy store may need longer.
 */
const NEXT_COPY_MS = 1_000;
const RETRY = { baseMs: 5, maxMs: 200 };

/** An error of the store or the connection, as opposed to a bug. */
export interface Failure extends Error {
  /** "refused" means that this copy was not applied and never will be. */
  readonly fate: string;
}

export interface Copy<Answer, F extends Failure> {
  /** Rejects only because of a bug. */
  readonly reply: Promise<Answer | F>;
  /** Called if this copy fails or is slow, so that the next one can take another route. */
  failOver(): void;
  /** Called if this copy is still in flight when its reply is no longer needed. */
  cancel?(): void;
}

export type Reply<Answer, F extends Failure> =
  | { readonly type: "answer"; readonly answer: Answer }
  | {
      readonly type: "error";
      readonly error: F;
      /** Whether another copy of the request may still take effect after this reply. */
      readonly mayFollow: boolean;
    };

/**
 * The timing of copies. Requests that share a pace wait longer after a slow answer, because a copy
 * of every request would slow the store further. In PostgreSQL, it would also hold the row's lock.
 */
export class Pace {
  readonly settleMs: number;
  readonly #leastMs: number;
  #answeredMs = 0;

  constructor(settleMs = SETTLE_MS, leastMs = NEXT_COPY_MS) {
    this.settleMs = settleMs;
    this.#leastMs = Math.min(leastMs, settleMs);
  }

  get nextCopyMs(): number {
    return Math.max(this.#leastMs, Math.min(1.5 * this.#answeredMs, this.settleMs / 2));
  }

  noteAnswer(afterMs: number): void {
    this.#answeredMs = afterMs;
  }
}

/**
 * Sends copies of a request that is safe to repeat, and yields their replies. The generator ends
 * after the first answer, or after `pace.settleMs`, not counting time in which this process was
 * paused.
 */
export async function* sendCopies<Answer, F extends Failure>(
  send: (timeoutMs: number) => Copy<Answer, F>,
  pace: Pace,
): AsyncGenerator<Reply<Answer, F>, void, void> {
  const { settleMs, nextCopyMs } = pace;
  /** The copies in flight, and when each was sent. */
  const inFlight = new Map<Copy<Answer, F>, number>();
  let isLost = false;
  const backoff = new Backoff(RETRY);
  try {
    for (let leftMs = settleMs; leftMs > 0;) {
      const began = performance.now();
      // A copy that timed out immediately would hide the store's real error.
      const copy = send(Math.max(leftMs, nextCopyMs));
      inFlight.set(copy, began);
      const next = await waitForReply(inFlight.keys(), nextCopyMs);
      if (next === undefined) {
        copy.failOver();
      } else {
        const sentAt = inFlight.get(next.copy) ?? began;
        inFlight.delete(next.copy);
        const { found } = next;
        if (!isFailure<Answer, F>(found)) {
          pace.noteAnswer(performance.now() - sentAt);
          yield { type: "answer", answer: found };
          return;
        }
        yield { type: "error", error: found, mayFollow: isLost || inFlight.size > 0 };
        // The caller continues only if it could not determine the outcome of this copy.
        if (found.fate !== "refused") isLost = true;
        next.copy.failOver();
        await new Promise((resolve) => setTimeout(resolve, backoff.next()));
      }
      leftMs -= Math.min(performance.now() - began, nextCopyMs + backoff.delayMs);
    }
  } finally {
    for (const copy of inFlight.keys()) copy.cancel?.();
  }
}

/** Returns the error for a write whose copies have all remained without an answer. */
export function unsettled(store: string, last: Failure | undefined): Error {
  return new Error(
    `${store} did not confirm within ${SETTLE_MS / 1_000} s whether it has stored a change: ${last?.message ?? "no response"}`,
  );
}

function isFailure<Answer, F extends Failure>(found: Answer | F): found is F {
  return isError(found);
}

/** Returns the next reply, or `undefined` if none arrives in time. */
async function waitForReply<Answer, F extends Failure>(
  inFlight: Iterable<Copy<Answer, F>>,
  timeoutMs: number,
): Promise<{ readonly copy: Copy<Answer, F>; readonly found: Answer | F } | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const silence = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), timeoutMs);
  });
  const replies = [...inFlight].map(async (copy) => ({ copy, found: await copy.reply }));
  try {
    return await Promise.race([...replies, silence]);
  } finally {
    clearTimeout(timer);
  }
}
