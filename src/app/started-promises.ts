/** Finds the promises that synchronous code starts, so that their rejections do not end the process. */
import v8 from "node:v8";

/** Attributes each new promise to the current task, from construction until `stop`. */
export class StartedPromises<Task> {
  /** The code that is running. */
  task: Task | undefined;
  readonly #started = new Map<Promise<unknown>, Task>();
  /** The promises to which the application has attached a reaction. */
  readonly #handled = new WeakSet<Promise<unknown>>();
  #isCatching = false;
  readonly stop: () => void;

  constructor() {
    this.stop = watchPromises((promise, parent) => {
      if (this.#isCatching) return;
      if (parent !== undefined) this.#handled.add(parent);
      if (this.task !== undefined) this.#started.set(promise, this.task);
    });
  }

  get size(): number {
    return this.#started.size;
  }

  /** Handles the rejection of every promise so far. Call it before returning to the event loop. */
  catchAll(onRejected: (task: Task, error: unknown, isHandled: () => boolean) => void): void {
    this.task = undefined;
    this.#isCatching = true;
    for (const [promise, task] of this.#started)
      Promise.prototype.then.call(promise, undefined, (error) =>
        onRejected(task, error, () => this.#handled.has(promise)),
      );
    this.#isCatching = false;
  }
}

/** Also returns the number of promises that `work` started. Their rejections are ignored. */
export function runIgnoringPromises<T>(work: () => T): { value: T; promises: number } {
  const promises = new StartedPromises<true>();
  promises.task = true;
  try {
    return { value: work(), promises: promises.size };
  } finally {
    promises.catchAll(() => undefined);
    promises.stop();
  }
}

function watchPromises(
  onInit: (promise: Promise<unknown>, parent?: Promise<unknown>) => void,
): () => void {
  try {
    const stop = v8.promiseHooks.onInit(onInit);
    return () => void stop();
  } catch {
    return () => undefined; // Bun and Deno have no promise hooks.
  }
}
