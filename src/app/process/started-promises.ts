/**
 * Finds the promises that synchronous code starts, so that their rejections do not end the process.
 */
import { inspect } from "node:util";
import v8 from "node:v8";

export interface Rejection<Task> {
  readonly task: Task;
  readonly error: unknown;
  /** Whether the application has attached a reaction to the promise by now. */
  readonly isHandled: () => boolean;
}

interface Started<Task> {
  readonly task: Task;
  /** The number of reactions that the application has attached. */
  reactions: number;
  isSettled: boolean;
}

/** The maximum number of promises that are kept alive in order to catch their rejections. */
export const HELD_PROMISES_MAX = 1_024;

/** Attributes each new promise to the task that was entered last, until `catchAll`. */
export class StartedPromises<Task> {
  readonly #onRejected: (rejection: Rejection<Task>) => void;
  readonly #started = new WeakMap<Promise<unknown>, Started<Task>>();
  readonly #parents = new WeakMap<Promise<unknown>, Started<Task>>();
  /** The promises whose rejections are not caught yet. */
  readonly #held = new Map<Promise<unknown>, Started<Task>>();
  #task: Task | undefined;
  #count = 0;
  #isCatching = false;
  /** Removes the hooks. Rejections are still reported. */
  readonly stop: () => void;

  constructor(onRejected: (rejection: Rejection<Task>) => void) {
    this.#onRejected = onRejected;
    this.stop = watchPromises({
      init: (promise, parent) => this.#onInit(promise, parent),
      settled: (promise) => this.#onSettled(promise),
    });
  }

  /** The code that is running. */
  get task(): Task | undefined {
    return this.#task;
  }

  /** The number of promises that the tasks have started. */
  get count(): number {
    return this.#count;
  }

  enter(task: Task): void {
    this.#task = task;
  }

  /** Handles the rejection of every promise so far. Call it before returning to the event loop. */
  catchAll(): void {
    this.#task = undefined;
    this.#catchHeld(() => true);
  }

  #onInit(promise: Promise<unknown>, parent: Promise<unknown>): void {
    if (this.#isCatching) return;
    const ofParent = this.#started.get(parent);
    if (ofParent !== undefined) {
      this.#parents.set(promise, ofParent);
      ofParent.reactions += 1;
    }
    if (this.#task === undefined) return;
    // A handler on a fulfilled promise would stay in the microtask queue until the task ends.
    if (this.#held.size >= HELD_PROMISES_MAX) this.#catchHeld(canReject);
    const started = { task: this.#task, reactions: 0, isSettled: false };
    this.#held.set(promise, started);
    this.#started.set(promise, started);
    this.#count += 1;
  }

  #onSettled(promise: Promise<unknown>): void {
    // V8 also reports the wrapper of an awaited value as a child of the async function's promise.
    // Unlike a reaction, it settles before its parent.
    const ofParent = this.#parents.get(promise);
    if (this.#parents.delete(promise) && ofParent?.isSettled === false) ofParent.reactions -= 1;
    const started = this.#started.get(promise);
    if (started !== undefined) started.isSettled = true;
  }

  #catchHeld(needsHandler: (promise: Promise<unknown>) => boolean): void {
    this.#isCatching = true;
    for (const [promise, started] of this.#held) {
      if (needsHandler(promise)) this.#catch(promise, started);
      else this.#started.delete(promise);
    }
    this.#held.clear();
    this.#isCatching = false;
  }

  #catch(promise: Promise<unknown>, started: Started<Task>): void {
    Promise.prototype.then.call(promise, undefined, (error) =>
      this.#onRejected({ task: started.task, error, isHandled: () => started.reactions > 0 }),
    );
  }
}

/**
 * Runs `work`, and returns its value and the number of promises that it started. Their rejections
 * are ignored.
 */
export function runIgnoringPromises<T>(work: () => T): { value: T; promises: number } {
  const promises = new StartedPromises<true>(() => undefined);
  promises.enter(true);
  try {
    return { value: work(), promises: promises.count };
  } finally {
    promises.catchAll();
    promises.stop();
  }
}

/**
 * Whether a promise is pending or rejected. Only `inspect` reveals the state of a promise
 * synchronously.
 */
function canReject(promise: Promise<unknown>): boolean {
  try {
    const options = { depth: 0, customInspect: false, showProxy: true, maxStringLength: 0 };
    return /<pending>|<rejected>/.test(inspect(promise, options));
  } catch {
    return true; // A getter of its value has thrown.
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
