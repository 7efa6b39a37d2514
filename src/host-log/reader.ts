/**
 * Follows the host's log, and applies an entry only once it has proved that it missed none before
 * it. A consecutive position is such a proof. After a gap, the last applied entry must still be in
 * the log, because a trim deletes only a prefix. Otherwise, the reader restores a snapshot or stops.
 */
import { Backoff } from "../base/backoff.ts";
import { isBytes } from "../base/encoding/bytes.ts";
import { invalidOption, OracleError } from "../base/errors.ts";
import { type Context, checkPosition, refuseChangedLog } from "./context.ts";
import { decodeRecord, isRecord } from "./record.ts";
import type { Applied, Entry } from "./replica.ts";
import type { Snapshots } from "./snapshots.ts";

export interface ReaderEvents {
  onApplied(applied: Applied): void;
  onRestored(): void;
}

/** The reason why the log cannot be followed without a snapshot that includes `position`. */
interface Loss {
  readonly position: number;
  readonly error: OracleError;
}

/** The pause after a read that has ended without a new entry, and after one that has failed. */
const POLL = { baseMs: 2, maxMs: 50 };
const RETRY = { baseMs: 50, maxMs: 1_000 };

/** A failure of the backend, as opposed to one that stops the node. */
class ReadFailure extends Error {}

export class Reader {
  readonly #context: Context;
  readonly #snapshots: Snapshots;
  readonly #events: ReaderEvents;
  readonly #poll = new Backoff(POLL);
  readonly #retry = new Backoff(RETRY);
  #reading = new AbortController();
  #pausing = new AbortController();
  /** The position through which a first start has searched the history that it does not apply. */
  #searchedThrough = 0;

  constructor(context: Context, snapshots: Snapshots, events: ReaderEvents) {
    this.#context = context;
    this.#snapshots = snapshots;
    this.#events = events;
  }

  /** The position through which this node has read the log. */
  get position(): number {
    return this.#isSearching ? this.#searchedThrough : this.#context.replica.progress.position;
  }

  /** Runs until the node stops. Rejects if the node must stop. */
  async run(): Promise<void> {
    const { world } = this.#context;
    while (!this.#context.isStopped) {
      const { position } = this;
      this.#reading = new AbortController();
      this.#pausing = new AbortController();
      let backoff = this.#poll;
      try {
        if (this.#isSearching) await this.#searchHistory();
        const loss = this.#isSearching ? undefined : await this.#follow();
        if (loss !== undefined) await this.#restore(loss);
      } catch (error) {
        if (!(error instanceof ReadFailure)) throw error;
        if (error.cause !== this.#reading.signal.reason) {
          this.#context.onFailure(error.message, error.cause);
        }
        backoff = this.#retry;
      }
      if (this.position > position) backoff.reset();
      await world.timers.wait(backoff.next(), this.#pausing.signal);
    }
  }

  /** Skips the next pause, because there is a new entry. */
  wake(): void {
    this.#poll.reset();
    this.#pausing.abort();
  }

  /** Abandons the current read, whose connection may have been lost silently. */
  interrupt(): void {
    this.#reading.abort();
    this.wake();
  }

  get #isSearching(): boolean {
    const { position, crc } = this.#context.replica.progress;
    return crc === undefined && this.#searchedThrough < position;
  }

  /** Refuses an `init.position` that would skip the commands of an earlier leader. */
  async #searchHistory(): Promise<void> {
    const { position: end } = this.#context.replica.progress;
    for await (const page of this.#read(Math.max(1, this.#searchedThrough))) {
      const used = page.find(({ position, bytes }) => position <= end && hasLeader(bytes));
      if (used !== undefined) throw refuseSecondStart(used.position, end);
      this.#searchedThrough = page.at(-1)?.position ?? this.#searchedThrough;
      if (!this.#isSearching) return;
    }
  }

  async #follow(): Promise<Loss | undefined> {
    for await (const page of this.#read(Math.max(1, this.#context.replica.progress.position))) {
      const fresh = this.#omitApplied(page);
      const loss = (await this.#findGap(fresh)) ?? this.#apply(fresh);
      if (loss !== undefined) return loss;
    }
    return undefined;
  }

  #omitApplied(page: readonly Entry[]): readonly Entry[] {
    const { replica } = this.#context;
    return page.filter((entry) => {
      if (entry.position > replica.progress.position) return true;
      if (replica.recognises(entry)) return false;
      throw refuseChangedLog(
        `the log has an entry at position ${entry.position} that was not there before`,
      );
    });
  }

  async #findGap(fresh: readonly Entry[]): Promise<Loss | undefined> {
    const { replica, options } = this.#context;
    const { position: last } = replica.progress;
    const [first] = fresh;
    const gapAt = fresh.findIndex(({ position }, at) => position !== last + at + 1);
    if (first === undefined || gapAt < 0) return undefined;
    if (options.backend.isConsecutive !== true) {
      // A new log can begin anywhere. This library saves a snapshot before it trims.
      const isStart = last === 0 && isRecord(first.bytes) && (await this.#load(0)) === undefined;
      const anchor = isStart ? first.position : last + gapAt;
      if (anchor > 0 && (await this.#reachesBackTo(anchor))) return undefined;
    }
    return { position: last + 1, error: this.#explainGap(last + gapAt, fresh[gapAt]?.position) };
  }

  /** Whether the log still has an entry, so that no later one was trimmed before this call. */
  async #reachesBackTo(position: number): Promise<boolean> {
    for await (const [first] of this.#read(position)) {
      if (first !== undefined) return first.position <= position;
    }
    throw new ReadFailure("read()", { cause: `it returned no entry from position ${position}` });
  }

  #apply(fresh: readonly Entry[]): Loss | undefined {
    for (const entry of fresh) {
      if (this.#context.isStopped) break;
      const applied = this.#context.replica.apply(entry);
      if (applied.status === "diverged") {
        return { position: entry.position, error: refuseDivergence(entry.position) };
      }
      this.#events.onApplied(applied);
    }
    return undefined;
  }

  async #restore({ position, error }: Loss): Promise<void> {
    const snapshot = await this.#load(position);
    if (snapshot === undefined) throw error;
    await this.#snapshots.install(snapshot);
    this.#events.onRestored();
  }

  /** Loads a snapshot that includes `position`. It waits for none if that is 0. */
  #load(position: number): ReturnType<Snapshots["load"]> {
    const loading = position === 0 ? this.#snapshots.load() : this.#snapshots.find(position);
    return loading.catch((cause: unknown) => {
      if (cause instanceof OracleError && cause.code === "TSO_WRONG_FORMAT") throw cause;
      throw new ReadFailure("loadSnapshot()", { cause });
    });
  }

  /** Yields validated pages. It never waits for the backend after an interruption. */
  async *#read(from: number): AsyncGenerator<readonly Entry[]> {
    const { backend } = this.#context.options;
    const { signal } = this.#reading;
    const ended = new AbortController();
    const pages = (async function* () {
      yield* backend.read(from, ended.signal);
    })();
    try {
      for (;;) {
        const next = await this.#context
          .until(signal, () => pages.next())
          .catch((cause: unknown) => {
            throw new ReadFailure("read()", { cause });
          });
        if (next.done) return;
        checkPage(next.value);
        yield next.value;
      }
    } finally {
      ended.abort();
      pages.return().catch(() => undefined);
    }
  }

  #explainGap(last: number, next: number | undefined): OracleError {
    const advice =
      this.#context.replica.progress.crc === undefined
        ? "If this is the first start, load the state of all earlier entries into the machine, and set init.position to the position just before the next entry"
        : "Only trim() may delete entries, and read() must include the entry at its first position";
    const gaps = this.#context.options.backend.isConsecutive
      ? ". If the positions of this log can have gaps, remove isConsecutive"
      : "";
    return new OracleError(
      "TSO_STORAGE",
      `the log continues after position ${last} with position ${next}, and no snapshot has the entries that may be missing. ${advice}${gaps}`,
    );
  }
}

/** Whether an entry shows that a node has claimed the leadership of this log. */
function hasLeader(entry: Uint8Array): boolean {
  if (!isRecord(entry)) return false;
  const { body, seen } = decodeRecord(entry);
  return body.type === "claim" || seen.epoch > 0;
}

function refuseSecondStart(position: number, initialPosition: number): OracleError {
  return new OracleError(
    "TSO_STORAGE",
    `the backend has no snapshot, but tsoracle has already run on this log, at position ${position}. A start after init.position ${initialPosition} would repeat every number. Check that all nodes use the same storage for snapshots`,
  );
}

function refuseDivergence(position: number): OracleError {
  return new OracleError(
    "TSO_STORAGE",
    `the writer of position ${position} had applied other commands than this node, which has stopped because it could repeat numbers. If this release has changed a check, run the previous one and call compact() first. Otherwise, the log has lost or reordered entries, or is not the one of the snapshot`,
  );
}

/** @throws OracleError TSO_INVALID_OPTION */
function checkPage(page: readonly Entry[]): void {
  if (!Array.isArray(page) || !page.every((entry) => isBytes(entry?.bytes))) {
    throw invalidOption(
      "the backend's read() must yield arrays of { position, bytes }, where bytes is a Uint8Array",
    );
  }
  let previous = 0;
  for (const { position } of page) {
    checkPosition("read", position);
    if (position <= previous) {
      throw invalidOption(
        `the backend's read() returned position ${position} after ${previous}, but must keep the log's order`,
      );
    }
    previous = position;
  }
}
