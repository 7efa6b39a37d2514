/**
 * Looks up host names so that a slow name does not hold up the others. A lookup cannot be cancelled,
 * and by default Node runs only two at a time in the whole process.
 */
import dns from "node:dns";
import { isIP } from "node:net";
import { isError, messageOf } from "../base/errors.ts";
import { nextTick } from "../platform/schedulers.ts";

export type LookupResult =
  | { readonly type: "found"; readonly addresses: readonly string[] }
  | { readonly type: "failed"; readonly error: Error };

type OnResult = (result: LookupResult) => void;

/** A lookup that fails after at least this many ms has timed out. */
const TIMED_OUT_MS = 1_000;
/** The maximum number of names that are remembered as having timed out. */
const TIMED_OUT_NAMES_MAX = 256;

/**
 * Each name has at most one pending lookup, which its callers share. Names whose last lookup timed
 * out take turns, so that together they occupy only one of Node's slots. No result is cached.
 */
export class Lookups {
  readonly #resolve: (name: string, done: OnResult) => void;
  readonly #now: () => number;
  /** The callers of each lookup that is running or waiting for its turn. */
  readonly #pending = new Map<string, Set<OnResult>>();
  readonly #timedOut = new Set<string>();
  /** The pending names that take turns. The first one is running. */
  readonly #turns: string[] = [];

  /** @param resolve must call `done` once, asynchronously */
  constructor(resolve: (name: string, done: OnResult) => void, now: () => number) {
    this.#resolve = resolve;
    this.#now = now;
  }

  /** Calls `done` once, asynchronously. Returns a function that cancels the callback. */
  request(name: string, done: OnResult): () => void {
    const callers = this.#pending.get(name) ?? this.#begin(name);
    callers.add(done);
    return () => void callers.delete(done);
  }

  #begin(name: string): Set<OnResult> {
    const callers = new Set<OnResult>();
    this.#pending.set(name, callers);
    const takesTurns = this.#timedOut.has(name);
    if (takesTurns) this.#turns.push(name);
    if (!takesTurns || this.#turns.length === 1) this.#run(name);
    return callers;
  }

  #run(name: string): void {
    const startedAt = this.#now();
    this.#resolve(name, (result) => {
      this.#timedOut.delete(name);
      if (result.type === "failed" && this.#now() - startedAt >= TIMED_OUT_MS) {
        if (this.#timedOut.size >= TIMED_OUT_NAMES_MAX) this.#timedOut.clear();
        this.#timedOut.add(name);
      }
      const callers = this.#pending.get(name) ?? [];
      this.#pending.delete(name);
      if (this.#turns[0] === name) this.#passTurn();
      for (const done of callers) done(result);
    });
  }

  /** Skips names without callers, because a running lookup keeps the process from exiting. */
  #passTurn(): void {
    this.#turns.shift();
    const [next] = this.#turns;
    if (next === undefined) return;
    if (this.#pending.get(next)?.size !== 0) return this.#run(next);
    this.#pending.delete(next);
    this.#passTurn();
  }
}

/** The lookups of this process. An IP address resolves to itself. */
export const lookups = new Lookups(resolveWithSystem, () => performance.now());

function resolveWithSystem(name: string, done: OnResult): void {
  if (isIP(name) !== 0) return nextTick(() => done({ type: "found", addresses: [name] }));
  // The hints and the default name are those of `net.connect`.
  const hints = process.platform === "win32" ? 0 : dns.ADDRCONFIG;
  try {
    dns.lookup(name || "localhost", { all: true, hints }, (error, found) => {
      if (error) done({ type: "failed", error });
      else done({ type: "found", addresses: [...new Set(found.map(({ address }) => address))] });
    });
  } catch (error) {
    const failure = isError(error) ? error : new Error(messageOf(error));
    nextTick(() => done({ type: "failed", error: failure }));
  }
}
