/** Sends copies of a write until its outcome is known. */

import { Backoff } from "../../base/backoff.ts";
import { isError } from "../../base/errors.ts";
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
 * Sends copies of a request that can take effect only once, and yields their replies. The generator
 * ends after the first answer, or after `SETTLE_MS`, not counting time in which this process was
 * paused.
 */
export async function* sendCopies<Answer, F extends Failure>(
  send: (timeoutMs: number) => Copy<Answer, F>,
): AsyncGenerator<Reply<Answer, F>, void, void> {
  const inFlight = new Set<Copy<Answer, F>>();
  let isLost = false;
  const backoff = new Backoff(RETRY);
  for (let leftMs = SETTLE_MS; leftMs > 0; ) {
    const began = performance.now();
    // A copy that timed out immediately would hide the store's real error.
    const copy = send(Math.max(leftMs, NEXT_COPY_MS));
    inFlight.add(copy);
    const next = await waitForReply(inFlight);
    if (next === undefined) {
      copy.failOver();
    } else {
      inFlight.delete(next.copy);
      const { found } = next;
      if (!isFailure<Answer, F>(found)) {
        yield { type: "answer", answer: found };
        return;
      }
      yield { type: "error", error: found, mayFollow: isLost || inFlight.size > 0 };
      // The caller continues only if it could not determine the outcome of this copy.
      if (found.fate !== "refused") isLost = true;
      next.copy.failOver();
      await new Promise((resolve) => setTimeout(resolve, backoff.next()));
    }
    leftMs -= Math.min(performance.now() - began, NEXT_COPY_MS + backoff.delayMs);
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

/** Returns the next reply, or `undefined` if none arrives within `NEXT_COPY_MS`. */
async function waitForReply<Answer, F extends Failure>(
  inFlight: ReadonlySet<Copy<Answer, F>>,
): Promise<{ readonly copy: Copy<Answer, F>; readonly found: Answer | F } | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const silence = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), NEXT_COPY_MS);
  });
  const replies = [...inFlight].map(async (copy) => ({ copy, found: await copy.reply }));
  try {
    return await Promise.race([...replies, silence]);
  } finally {
    clearTimeout(timer);
  }
}
