/**
 * Multiplexes abort signals that many calls share. Each signal gets one listener, because the time
 * to add one grows with their number.
 */
export class Aborts {
  readonly #listeners = new Map<
    AbortSignal,
    { readonly listener: () => void; readonly runs: Set<() => void> }
  >();

  /**
   * Calls `run` when `signal` is aborted. The caller must call the returned function once its work
   * has ended.
   */
  on(signal: AbortSignal, run: () => void): () => void {
    const runs = this.#runs(signal);
    runs.add(run);
    return () => {
      runs.delete(run);
      if (runs.size === 0) this.#forget(signal, runs);
    };
  }

  /**
   * Returns the result of `work`, or that of `aborted` if `signal` is aborted first. It does not
   * stop the work.
   */
  until<T>(
    signal: AbortSignal | undefined,
    work: Promise<T>,
    aborted: () => T | Promise<T>,
  ): Promise<T> {
    if (signal === undefined) return work;
    return new Promise((resolve, reject) => {
      const forget = this.on(signal, () => resolve(aborted()));
      // An abort after the result must not call `aborted`, whose rejection would be unhandled.
      work.then(forget, forget);
      work.then(resolve, reject);
    });
  }

  #runs(signal: AbortSignal): Set<() => void> {
    const known = this.#listeners.get(signal);
    if (known !== undefined) return known.runs;
    const runs = new Set<() => void>();
    const listener = (): void => {
      for (const run of [...runs]) run();
    };
    this.#listeners.set(signal, { listener, runs });
    signal.addEventListener("abort", listener);
    return runs;
  }

  #forget(signal: AbortSignal, runs: ReadonlySet<() => void>): void {
    const known = this.#listeners.get(signal);
    if (known?.runs !== runs) return;
    signal.removeEventListener("abort", known.listener);
    this.#listeners.delete(signal);
  }
}
