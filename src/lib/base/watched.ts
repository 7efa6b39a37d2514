import { invariant } from "./invariant.ts";

/**
 * An observable value. A reader receives the current value and then its updates. If several values
 * are set while a reader is busy, it receives only the latest, so a slow reader needs no queue.
 */
export class Watched<T> {
  #value: T;
  #version = 0;
  #ended: { readonly error: Error | undefined } | undefined;
  readonly #wake = new Set<() => void>();

  constructor(value: T) {
    this.#value = value;
  }

  get value(): T {
    return this.#value;
  }

  get isEnded(): boolean {
    return this.#ended !== undefined;
  }

  set(value: T): void {
    invariant(this.#ended === undefined, "no value is set after the end");
    this.#value = value;
    this.#changed();
  }

  /**
   * Ends all current and future readers. If `error` is given, they throw it. Later calls have no
   * effect.
   */
  end(error?: Error): void {
    if (this.#ended !== undefined) return;
    this.#ended = { error };
    this.#changed();
  }

  /** Yields the current value and its changes, until `signal` is aborted. */
  async *values(signal?: AbortSignal): AsyncGenerator<T, void, void> {
    let seen = -1;
    while (signal?.aborted !== true) {
      if (this.#ended !== undefined) {
        if (this.#ended.error !== undefined) throw this.#ended.error;
        return;
      }
      if (seen === this.#version) {
        await this.#nextChange(signal);
        continue;
      }
      seen = this.#version;
      yield this.#value;
    }
  }

  #nextChange(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#wake.delete(wake);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      this.#wake.add(wake);
      signal?.addEventListener("abort", wake);
    });
  }

  #changed(): void {
    this.#version += 1;
    for (const wake of [...this.#wake]) wake();
  }
}
