/** Limits how often a recurring event is logged. */
export class LogLimiter {
  readonly #everyMs: number;
  readonly #keysMax: number;
  readonly #keys = new Map<string, { readonly at: number; omitted: number }>();

  /**
   * @param everyMs the minimum interval between two lines with the same key
   * @param keysMax the maximum number of keys that are logged within that interval
   */
  constructor(everyMs: number, keysMax = 1_024) {
    this.#everyMs = everyMs;
    this.#keysMax = keysMax;
  }

  /**
   * Counts an occurrence at the monotonic time `nowMs`.
   * @returns undefined if it must not be logged, or else how many were omitted since the last line
   */
  admit(nowMs: number, key = ""): { readonly omitted: number } | undefined {
    const last = this.#keys.get(key);
    if (last !== undefined && nowMs - last.at < this.#everyMs) {
      last.omitted += 1;
      return undefined;
    }
    // The keys are in the order of their last lines, so the first one expires first.
    this.#keys.delete(key);
    const [oldest] = this.#keys;
    if (oldest !== undefined && this.#keys.size >= this.#keysMax) {
      if (nowMs - oldest[1].at < this.#everyMs) return undefined;
      this.#keys.delete(oldest[0]);
    }
    this.#keys.set(key, { at: nowMs, omitted: 0 });
    return { omitted: last?.omitted ?? 0 };
  }
}
