/**
 * Checks whether the history of a key-value store is linearizable, that is, whether a single copy
 * executing one operation at a time could have produced the same responses. Each key holds a list:
 * `write` replaces it with one value, `append` adds one value, and `read` returns it. The search is
 * exact, and uses the algorithm of Wing and Gong with Lowe's cache of visited states.
 *
 * It is fast because it does not distinguish between lists that no remaining read returns, even as
 * a prefix. The search walks the tree of prefixes that reads have returned, and treats every other
 * list as a single state, "unseen". It tries an unanswered update only if a remaining read needs
 * the resulting list.
 */
import { invariant } from "../../../../src/lib/base/invariant.ts";

export interface KeyOperation {
  readonly key: string;
  readonly type: "write" | "append" | "read";
  /** The value of a write or an append. */
  readonly value?: string | undefined;
  /** The complete list that a read returned. */
  readonly result?: readonly string[] | undefined;
  readonly invokedAt: number;
  /**
   * Absent if no response arrived. The update may then take effect at any time after `invokedAt`,
   * or never.
   */
  readonly returnedAt?: number | undefined;
}

export type LinearizabilityVerdict =
  | { readonly type: "linearizable" }
  /**
   * `excerpt` is a small part of this key's history that is also not linearizable. Removing any one
   * of its operations makes it linearizable, unless the search reached its limit.
   */
  | { readonly type: "violation"; readonly key: string; readonly excerpt: readonly KeyOperation[] }
  /** The search reached its limit for these keys. */
  | { readonly type: "undecided"; readonly keys: readonly string[] };

export interface LinearizabilityOptions {
  /** The maximum number of updates that the search places for one key. @defaultValue 200000 */
  readonly stepsMax?: number | undefined;
}

/** Checks each key independently. Omit operations that are known to have had no effect. */
export function checkLinearizability(
  history: readonly KeyOperation[],
  { stepsMax = 200_000 }: LinearizabilityOptions = {},
): LinearizabilityVerdict {
  const keys = new Map<string, KeyOperation[]>();
  for (const operation of history) {
    const { key, invokedAt, returnedAt = Number.POSITIVE_INFINITY } = operation;
    invariant(returnedAt >= invokedAt, "an operation returns after it was invoked", {
      ...operation,
    });
    const same = keys.get(key);
    if (same === undefined) keys.set(key, [operation]);
    else same.push(operation);
  }
  const undecided: string[] = [];
  for (const [key, operations] of keys) {
    const found = search(operations, stepsMax);
    if (found === "no") {
      return {
        type: "violation",
        key,
        excerpt: findExcerpt(operations, Math.min(stepsMax, EXCERPT_STEPS_MAX)),
      };
    }
    if (found === "undecided") undecided.push(key);
  }
  return undecided.length === 0 ? { type: "linearizable" } : { type: "undecided", keys: undecided };
}

/** Formats a history with one line for each operation. */
export function formatHistory(operations: readonly KeyOperation[]): string {
  return operations
    .map(({ key, type, value, result, invokedAt, returnedAt }) => {
      const what = type === "read" ? `read -> [${result?.join(", ") ?? "?"}]` : `${type} ${value}`;
      return `${invokedAt} to ${returnedAt ?? "?"}: ${key} ${what}`;
    })
    .join("\n");
}

/** The step limit for each search that only shortens an excerpt. */
const EXCERPT_STEPS_MAX = 500;

/**
 * Makes a violation short enough to read. It finds the shortest prefix of the history that is not
 * linearizable, and then removes operations as long as the rest is still not linearizable. Both
 * steps only remove constraints, so a violation in the excerpt proves one in the full history.
 */
function findExcerpt(
  operations: readonly KeyOperation[],
  stepsMax: number,
): readonly KeyOperation[] {
  const violates = (some: readonly KeyOperation[]): boolean => search(some, stepsMax) === "no";
  const ends = operations
    .flatMap(({ returnedAt }) => (returnedAt === undefined ? [] : [returnedAt]))
    .toSorted((a, b) => a - b);
  let low = 0;
  let high = ends.length - 1;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (violates(asOf(operations, ends[middle] ?? 0))) high = middle;
    else low = middle + 1;
  }
  let rest = asOf(operations, ends[high] ?? 0);
  // The searches reached their limit, so the shorter history proves nothing.
  if (!violates(rest)) rest = [...operations];
  for (const operation of rest.toSorted((a, b) => a.invokedAt - b.invokedAt)) {
    // An update whose value a read returned must stay: without it that read alone would be a
    // violation.
    const isSeen =
      operation.type !== "read" &&
      rest.some(({ result }) => result?.includes(operation.value ?? ""));
    const without = rest.filter((other) => other !== operation);
    if (!isSeen && violates(without)) rest = without;
  }
  return rest.toSorted((a, b) => a.invokedAt - b.invokedAt);
}

/** Returns the history as of `time`, without later operations and with pending ones unanswered. */
function asOf(operations: readonly KeyOperation[], time: number): KeyOperation[] {
  return operations
    .filter(({ invokedAt }) => invokedAt <= time)
    .map((operation) =>
      (operation.returnedAt ?? 0) > time ? { ...operation, returnedAt: undefined } : operation,
    );
}

/** A list that some read has returned, or a prefix of one. */
interface Prefix {
  readonly id: number;
  readonly parent: Prefix | undefined;
  readonly value: string;
  readonly children: Map<string, Prefix>;
  /** The number of unplaced reads that return this list or an extension of it. */
  needed: number;
}

interface Operation {
  readonly type: KeyOperation["type"];
  readonly value: string;
  readonly invokedAt: number;
  /** Infinite if there was no response. */
  readonly returnedAt: number;
  /** The list that a read returned. */
  readonly shows: Prefix | undefined;
  placed: boolean;
}

type Found = "yes" | "no" | "undecided";

function search(history: readonly KeyOperation[], stepsMax: number): Found {
  return new LinearizationSearch(history, stepsMax).run();
}

class LinearizationSearch {
  /** Answered operations, ordered by `invokedAt`. */
  readonly #answered: Operation[] = [];
  /** Unanswered updates, ordered by `invokedAt`. */
  readonly #open: Operation[] = [];
  readonly #empty: Prefix = { id: 0, parent: undefined, value: "", children: new Map(), needed: 0 };
  /** For each value, how many needed prefixes end with it. */
  readonly #endsNeeded = new Map<string, number>();
  readonly #visited = new Set<string>();
  #prefixes = 1;
  #readsLeft = 0;
  #writesLeft = 0;
  /** Every answered operation before this index is placed. */
  #first = 0;
  #stepsLeft: number;

  constructor(history: readonly KeyOperation[], stepsMax: number) {
    this.#stepsLeft = stepsMax;
    for (const {
      type,
      value = "",
      result,
      invokedAt,
      returnedAt = Number.POSITIVE_INFINITY,
    } of history.toSorted((a, b) => a.invokedAt - b.invokedAt)) {
      const answered = returnedAt < Number.POSITIVE_INFINITY;
      // An unanswered read neither reveals nor changes anything.
      if (type === "read" && (!answered || result === undefined)) continue;
      const shows = type === "read" ? this.#prefixOf(result ?? []) : undefined;
      (answered ? this.#answered : this.#open).push({
        type,
        value,
        invokedAt,
        returnedAt,
        shows,
        placed: false,
      });
      if (type === "write") this.#writesLeft += 1;
      if (shows !== undefined) this.#need(shows, 1);
    }
  }

  run(): Found {
    const found = this.#explore(this.#empty);
    if (found) return "yes";
    return this.#stepsLeft > 0 ? "no" : "undecided";
  }

  /**
   * Whether the remaining operations can be placed in some order if the list is `from` now.
   * Undefined stands for every unseen list.
   */
  #explore(from: Prefix | undefined): boolean {
    const trail: Operation[] = [];
    const firstBefore = this.#first;
    const at = this.#settle(from, trail);
    // Only unseen updates are left, and any order that agrees with real time is valid for them.
    if (this.#readsLeft === 0) return true;
    if (this.#canSucceed(at) && this.#isNew(at)) {
      const deadline = this.#deadline();
      for (let i = this.#first; i < this.#answered.length; i++) {
        const operation = this.#answered[i];
        if (operation === undefined || operation.invokedAt > deadline) break;
        if (operation.placed || operation.type === "read") continue;
        if (this.#try(operation, at)) return true;
      }
      for (const operation of this.#open) {
        if (operation.invokedAt > deadline) break;
        // If no read needs the resulting list, this update might as well never take effect.
        if (
          !operation.placed &&
          this.#after(operation, at) !== undefined &&
          this.#try(operation, at)
        ) {
          return true;
        }
      }
    }
    for (let i = trail.length - 1; i >= 0; i--) this.#unplace(trail[i]);
    this.#first = firstBefore;
    return false;
  }

  #try(operation: Operation, at: Prefix | undefined): boolean {
    if (this.#stepsLeft <= 0) return false;
    this.#stepsLeft -= 1;
    const firstBefore = this.#first;
    const trail: Operation[] = [];
    // A write replaces the list, so no read can see the updates just before it. That is the best
    // place for all unseen updates that may come now.
    if (operation.type === "write") this.#placeUnseenBefore(operation, trail);
    const next = this.#after(operation, at);
    this.#place(operation);
    trail.push(operation);
    if (this.#explore(next)) return true;
    for (let i = trail.length - 1; i >= 0; i--) this.#unplace(trail[i]);
    this.#first = firstBefore;
    return false;
  }

  /**
   * Places the operations for which no later place can be better: reads that return exactly this
   * list and, if the list is unseen, updates that keep it so.
   * @returns the list, or undefined if no remaining read needs it
   */
  #settle(from: Prefix | undefined, trail: Operation[]): Prefix | undefined {
    let at = from;
    for (let again = true; again;) {
      again = false;
      if (at !== undefined && at.needed === 0) at = undefined;
      const deadline = this.#deadline();
      for (let i = this.#first; i < this.#answered.length; i++) {
        const operation = this.#answered[i];
        if (operation === undefined || operation.invokedAt > deadline) break;
        if (operation.placed) continue;
        const now =
          operation.type === "read"
            ? at !== undefined && operation.shows === at
            : at === undefined && this.#isUnseen(operation);
        if (!now) continue;
        this.#place(operation);
        trail.push(operation);
        again = true;
      }
    }
    return at;
  }

  #placeUnseenBefore(write: Operation, trail: Operation[]): void {
    for (let again = true; again;) {
      again = false;
      const deadline = Math.min(this.#deadline(), write.returnedAt);
      for (let i = this.#first; i < this.#answered.length; i++) {
        const operation = this.#answered[i];
        if (operation === undefined || operation.invokedAt > deadline) break;
        if (
          operation.placed ||
          operation === write ||
          operation.type === "read" ||
          !this.#isUnseen(operation)
        ) {
          continue;
        }
        this.#place(operation);
        trail.push(operation);
        again = true;
      }
    }
  }

  /**
   * The earliest `returnedAt` of the unplaced operations. An operation that was invoked later
   * cannot be placed next.
   */
  #deadline(): number {
    while (this.#answered[this.#first]?.placed === true) this.#first += 1;
    let deadline = Number.POSITIVE_INFINITY;
    for (let i = this.#first; i < this.#answered.length; i++) {
      const operation = this.#answered[i];
      if (operation === undefined || operation.invokedAt > deadline) break;
      if (!operation.placed && operation.returnedAt < deadline) deadline = operation.returnedAt;
    }
    return deadline;
  }

  /** Without a write the list only grows, so every remaining read must return a continuation. */
  #canSucceed(at: Prefix | undefined): boolean {
    return this.#writesLeft > 0 || (at !== undefined && at.needed === this.#readsLeft);
  }

  /** Whether the search reaches this state, of list and placed operations, for the first time. */
  #isNew(at: Prefix | undefined): boolean {
    let key = `${at?.id ?? -1}/${this.#first}`;
    const last = this.#lastPlaceable();
    for (let i = this.#first; i <= last; i++) {
      if (this.#answered[i]?.placed === true) key += `,${i - this.#first}`;
    }
    key += "/";
    for (let i = 0; i < this.#open.length; i++) if (this.#open[i]?.placed === true) key += `${i},`;
    if (this.#visited.has(key)) return false;
    this.#visited.add(key);
    return true;
  }

  /** An index after which no answered operation can be placed yet. */
  #lastPlaceable(): number {
    const limit = this.#answered[this.#first]?.returnedAt ?? 0;
    let last = this.#first;
    while (
      last + 1 < this.#answered.length &&
      (this.#answered[last + 1]?.invokedAt ?? 0) <= limit
    ) {
      last += 1;
    }
    return last;
  }

  /** The list after `operation`, or undefined if no remaining read needs it. */
  #after({ type, value }: Operation, at: Prefix | undefined): Prefix | undefined {
    const next = (type === "write" ? this.#empty : at)?.children.get(value);
    return next !== undefined && next.needed > 0 ? next : undefined;
  }

  /** Whether no remaining read needs the list after `operation`, whatever the list was before. */
  #isUnseen(operation: Operation): boolean {
    if (operation.type === "write") return this.#after(operation, undefined) === undefined;
    return (this.#endsNeeded.get(operation.value) ?? 0) === 0;
  }

  #place(operation: Operation): void {
    operation.placed = true;
    if (operation.type === "write") this.#writesLeft -= 1;
    if (operation.shows !== undefined) this.#need(operation.shows, -1);
  }

  #unplace(operation: Operation | undefined): void {
    if (operation === undefined) return;
    operation.placed = false;
    if (operation.type === "write") this.#writesLeft += 1;
    if (operation.shows !== undefined) this.#need(operation.shows, 1);
  }

  #need(shows: Prefix, by: 1 | -1): void {
    this.#readsLeft += by;
    for (let prefix: Prefix | undefined = shows; prefix !== undefined; prefix = prefix.parent) {
      prefix.needed += by;
      const changed = by === 1 ? prefix.needed === 1 : prefix.needed === 0;
      if (changed && prefix.parent !== undefined) {
        this.#endsNeeded.set(prefix.value, (this.#endsNeeded.get(prefix.value) ?? 0) + by);
      }
    }
  }

  #prefixOf(list: readonly string[]): Prefix {
    let prefix = this.#empty;
    for (const value of list) {
      let next = prefix.children.get(value);
      if (next === undefined) {
        next = { id: this.#prefixes, parent: prefix, value, children: new Map(), needed: 0 };
        this.#prefixes += 1;
        prefix.children.set(value, next);
      }
      prefix = next;
    }
    return prefix;
  }
}
