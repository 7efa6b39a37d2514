/**
 * Runs a consumer's changes concurrently, and those with one key in order. The *window* reaches from
 * the oldest unfinished change to the last one that was read. The cursor stays before the window.
 */
import { Backoff } from "../../lib/base/backoff.ts";
import type { Timers } from "../../lib/platform/timers.ts";
import { type Cursor, formatCursor, type StoredItem } from "../../machine/feed.ts";

/** The pause after a failure. */
export const RETRY = { baseMs: 100, maxMs: 30_000 };

export interface LanesOptions {
  readonly concurrency: number;
  /** The most changes in the window. */
  readonly size: number;
  readonly timers: Timers;
  readonly handle: (item: StoredItem) => Promise<void>;
  readonly onFailure: (change: PendingChange, thrown: unknown, delayMs: number) => void;
  /** Whether the oldest change should still be retried. If not, the lanes stop. */
  readonly mayRetry: () => boolean;
  /** Called when all changes through `cursor` have finished. */
  readonly onAdvance: (cursor: string) => void;
}

export interface PendingChange {
  readonly item: StoredItem;
  /** Undefined if the change is not ordered. */
  readonly key: string | undefined;
  /** The cursor after the change, and after the items without a handler that follow it. */
  through: Cursor;
  /** The next change with the same key. */
  next?: PendingChange;
  isFinished?: boolean;
  backoff?: Backoff;
  /** Defined while the change waits for its retry. */
  stopTimer?: (() => void) | undefined;
  /** The last failure, as `onFailure` has described it. */
  error?: string;
}

export class Lanes {
  readonly #options: LanesOptions;
  readonly #stopped = new AbortController();
  /** Aborted once no further attempt begins. */
  readonly signal: AbortSignal = this.#stopped.signal;
  readonly #window: PendingChange[] = [];
  /** The last unfinished change of each key. */
  readonly #lastOf = new Map<string, PendingChange>();
  /** The changes that wait only for a free place, oldest first, so that the cursor advances. */
  readonly #ready: PendingChange[] = [];
  #running = 0;
  /** Wakes the reader of the feed, which is the only one that waits. */
  #wake: (() => void) | undefined;

  constructor(options: LanesOptions) {
    this.#options = options;
  }

  /** The oldest change, if it waits for a retry, or has filled the window although more could run. */
  get obstacle(): PendingChange | undefined {
    if (this.signal.aborted) return undefined;
    const { size, concurrency } = this.#options;
    const isBlocked = this.#window.length >= size && this.#running < concurrency;
    return isBlocked || this.#window[0]?.stopTimer ? this.#window[0] : undefined;
  }

  /** Adds a change, and resolves when there is room for another one, or after a stop. */
  add(item: StoredItem, key: string | undefined): Promise<void> {
    const change: PendingChange = { item, key, through: item.cursor };
    const previous = key === undefined ? undefined : this.#lastOf.get(key);
    if (key !== undefined) this.#lastOf.set(key, change);
    this.#window.push(change);
    if (previous === undefined) this.#enqueue(change);
    else previous.next = change;
    return this.#waitUntil(() => this.#window.length < this.#options.size || this.signal.aborted);
  }

  /** Adds an item that no handler may see. The cursor passes it only after the earlier changes. */
  skip({ cursor }: StoredItem): void {
    const last = this.#window.at(-1);
    if (last === undefined) this.#options.onAdvance(formatCursor(cursor));
    else last.through = cursor;
  }

  /** Resolves once all changes have finished, or after a stop. */
  drain(): Promise<void> {
    return this.#waitUntil(() => this.#window.length === 0 || this.signal.aborted);
  }

  stop(): void {
    this.#stopped.abort();
    for (const { stopTimer } of this.#window) stopTimer?.();
    this.#wake?.();
  }

  /** Stops, and resolves once the running attempts have ended. */
  close(): Promise<void> {
    this.stop();
    return this.#waitUntil(() => this.#running === 0);
  }

  async #waitUntil(isDone: () => boolean): Promise<void> {
    while (!isDone()) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  #enqueue(change: PendingChange): void {
    const { position } = change.item.cursor;
    change.stopTimer = undefined;
    const before = this.#ready.findLastIndex(({ item }) => item.cursor.position < position);
    this.#ready.splice(before + 1, 0, change);
    this.#startReady();
  }

  #startReady(): void {
    while (this.#running < this.#options.concurrency && !this.signal.aborted) {
      const change = this.#ready.shift();
      if (change === undefined) return;
      void this.#attempt(change);
    }
  }

  /** A change that waits for its retry leaves its place to the others. */
  async #attempt(change: PendingChange): Promise<void> {
    const { handle, timers, onFailure, mayRetry } = this.#options;
    this.#running += 1;
    try {
      await handle(change.item);
      this.#finish(change);
    } catch (thrown) {
      if (this.signal.aborted) return;
      change.backoff ??= new Backoff(RETRY);
      const delayMs = change.backoff.next();
      // A stop for a later change could let the cursor advance, and finished changes would repeat.
      const resume = (): void =>
        change !== this.#window[0] || mayRetry() ? this.#enqueue(change) : this.stop();
      change.stopTimer = timers.after(delayMs, resume);
      onFailure(change, thrown, delayMs);
    } finally {
      this.#running -= 1;
      this.#startReady();
      this.#wake?.();
    }
  }

  #finish(change: PendingChange): void {
    change.isFinished = true;
    if (change.next !== undefined) this.#enqueue(change.next);
    else if (change.key !== undefined) this.#lastOf.delete(change.key);
    let passed: PendingChange | undefined;
    while (this.#window[0]?.isFinished) passed = this.#window.shift();
    if (passed !== undefined) this.#options.onAdvance(formatCursor(passed.through));
  }
}

/** Names the lane of a result of `orderBy`. Keys that differ only in type share one, which is safe. */
export function toLaneKey(key: unknown): string {
  const parts = [key].flat();
  if (parts.every((part) => Object(part) !== part)) return JSON.stringify(parts.join("/"));
  throw new TypeError("it returned an object or a promise, not a string, a number or a tuple");
}
