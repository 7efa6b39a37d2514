/** Finds the promises that synchronous code starts, so that their rejections do not end the process. */
import v8 from "node:v8";

/** Attributes each new promise to the current task, from construction until `stop`. */
export class StartedPromises<Task> {
  /** The code that is running. */
  task: Task | undefined;
  readonly #started = new Map<Promise<unknown>, Task>();
  /** The number of reactions that the application has attached to each promise. */
  readonly #reactions = new Map<Promise<unknown>, number>();
  #isCatching = false;
  readonly stop: () => void;

  constructor() {
    const parents = new Map<Promise<unknown>, Promise<unknown>>();
    const settled = new Set<Promise<unknown>>();
    const count = (parent: Promise<unknown>, change: number) =>
      this.#reactions.set(parent, (this.#reactions.get(parent) ?? 0) + change);
    this.stop = watchPromises({
      init: (promise, parent) => {
        if (this.#isCatching) return;
        if (this.task !== undefined) this.#started.set(promise, this.task);
        if (!this.#started.has(parent)) return;
        parents.set(promise, parent);
        count(parent, 1);
      },
      // V8 also reports the wrapper of an awaited value as a child of the async function's promise.
      // Unlike a reaction, it settles before its parent.
      settled: (promise) => {
        const parent = parents.get(promise);
        if (parents.delete(promise) && parent !== undefined && !settled.has(parent))
          count(parent, -1);
        if (this.#started.has(promise)) settled.add(promise);
      },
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
        onRejected(task, error, () => Boolean(this.#reactions.get(promise))),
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

function watchPromises(hooks: v8.HookCallbacks): () => void {
  try {
    const stop = v8.promiseHooks.createHook(hooks);
    return () => void stop();
  } catch {
    return () => undefined; // Bun and Deno have no promise hooks.
  }
}
