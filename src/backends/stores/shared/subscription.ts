/** Yields the events of a subscription, whose signal is aborted with any of `signals` or at its end. */
export async function* untilAborted<T>(
  signals: readonly (AbortSignal | undefined)[],
  subscribe: (signal: AbortSignal) => AsyncIterable<T>,
): AsyncGenerator<T, void, void> {
  const leaving = new AbortController();
  const leave = (): void => leaving.abort();
  for (const signal of signals) {
    if (signal?.aborted) leave();
    else signal?.addEventListener("abort", leave);
  }
  try {
    if (!leaving.signal.aborted) yield* subscribe(leaving.signal);
  } finally {
    for (const signal of signals) signal?.removeEventListener("abort", leave);
    leave();
  }
}
