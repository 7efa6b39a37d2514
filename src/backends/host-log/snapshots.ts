/** Saves and restores one snapshot of the whole machine, and trims the log behind it. */
import { crc32 } from "node:zlib";
import { isBytes } from "../../lib/base/encoding/bytes.ts";
import { invalidOption, OracleError } from "../../lib/base/errors.ts";
import { failpoint } from "../../lib/base/failpoints.ts";
import { HOUR_MS } from "../../lib/platform/format.ts";
import type { SnapshotView } from "../../log.ts";
import type { Context } from "./context.ts";
import type { Operation } from "./failures.ts";
import type { Progress } from "./replica.ts";
import { decodeSnapshot, encodeState, type Snapshot } from "./snapshot-format.ts";

/** The size of the entries after which a snapshot is due, however few they are. */
const SNAPSHOT_BYTES = 64 * 1024 * 1024;
/**
 * Every read appends an entry, so reads alone would keep rewriting a large state. Entries without
 * commands therefore count only once the new entries have this share of the last snapshot's size.
 */
const DEFERRAL_SHARE = 0.25;
/** The longest deferral. Heartbeats alone make a snapshot due about this often. */
const DEFERRAL_MS = 2 * HOUR_MS;
/** The time limit of an operation on a snapshot, as a multiple of `deadlineMs`. */
const DEADLINES = 30;
/** The pause before a failed snapshot or trim is repeated. */
const RETRY_MS = 30_000;
/** The reads of a snapshot that must exist, because a replica of the store can lag. */
const READS = { count: 4, pauseMs: 250 };

/** Identifies a snapshot that this node has saved, without keeping its bytes in memory. */
interface Saved {
  readonly position: number;
  readonly length: number;
  readonly crc: number;
}

type Loaded = Uint8Array | undefined;

export class Snapshots {
  readonly #context: Context;
  /** The position of the last snapshot that this node has saved or restored. */
  #position = 0;
  /** The replica's totals at the last attempt. */
  #totals = { entries: 0, withCommands: 0, bytes: 0 };
  /** The size of the new entries, and the time, from which entries without commands count. */
  #deferral = { bytes: 0, until: 0 };
  #running: Promise<unknown> | undefined;
  /** The position of the last attempted trim. */
  #trimsBefore = 0;
  /** The time at which a failed snapshot or trim is repeated. */
  #retryAt = 0;
  /**
   * A saved snapshot that the backend has failed to load. Nothing is trimmed until
   * it loads, so further automatic snapshots would fill the storage.
   */
  #unread: Saved | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Takes a snapshot if one is due. The log stays back to the previous one, for lagging nodes. */
  takeIfDue(): void {
    if (!this.#isDue() || this.#running !== undefined || this.#unread !== undefined) return;
    this.take("previous").catch(() => undefined); // The failure is reported, and retried.
  }

  /** Repeats a failed snapshot or trim, even on a follower, so that its finding ends with its cause. */
  retryIfDue(): void {
    const { failures, world } = this.#context;
    if (this.#running !== undefined || world.timers.now() < this.#retryAt) return;
    if (failures.has("a snapshot")) this.take("previous").catch(() => undefined);
    else if (failures.has("trim()")) this.#enqueue(() => this.#trim()).catch(() => undefined);
  }

  /** @param trimsTo the snapshot before which entries are deleted */
  take(trimsTo: "previous" | "new"): Promise<void> {
    return this.#enqueue(async () => {
      const previous = this.#position;
      const unread = trimsTo === "previous" ? this.#unread : undefined;
      this.#unread = undefined;
      const { position } = await this.#report("a snapshot", () =>
        unread === undefined ? this.#saveState() : this.#readBack(unread),
      );
      this.#trimsBefore = trimsTo === "new" ? position : previous;
      await this.#trim();
    });
  }

  /**
   * Takes the first snapshot of a storage, and then saves an older one as a paused node could. A
   * backend that overwrites the newer one is thus found before any entry depends on it. So is
   * another log that starts concurrently on the same storage, if it saves at the same position.
   */
  async takeFirst(): Promise<void> {
    const { replica, world, stopping } = this.#context;
    const own = replica.progress;
    const saved = await this.#enqueue(() => this.#saveState());
    const pacing = { timers: world.timers, signal: stopping.signal };
    await this.save(0, await encodeState({ ...replica.progress, position: 0 }, [], pacing));
    await this.#readBack(saved, (other) => checkSameLog(own, other.progress));
  }

  /** Returns the current state as a snapshot, without saving it. */
  encode(signal: AbortSignal = this.#context.stopping.signal): Promise<Uint8Array> {
    return this.#enqueue(() => this.#encodeState(signal));
  }

  save(position: number, bytes: Uint8Array, signal?: AbortSignal): Promise<unknown> {
    const { backend } = this.#context.options;
    return this.#call("saveSnapshot", () => backend.saveSnapshot(position, bytes), signal);
  }

  /**
   * Returns the newest snapshot. The one at position 0 has no state, and does not count.
   * @throws OracleError TSO_WRONG_FORMAT or TSO_DEADLINE, or an error of the backend
   */
  load(): Promise<Snapshot | undefined> {
    return this.#load(decodeLoaded);
  }

  /** Returns the newest snapshot if it includes `position`. @throws as `load` */
  find(position: number): Promise<Snapshot | undefined> {
    return this.#loadUntil((bytes) => decodeIfIncludes(bytes, position));
  }

  /** @throws any exception of the machine */
  async install({ progress, chunks }: Snapshot): Promise<void> {
    const { options, replica, stopping } = this.#context;
    const sink = options.machine.stage();
    let length = 0;
    try {
      for (const chunk of chunks) {
        length += chunk.length;
        await sink.write(chunk);
      }
      await failpoint("host-log/before-install");
      stopping.signal.throwIfAborted();
    } catch (error) {
      sink.discard();
      throw error;
    }
    (await sink.finish()).install();
    replica.restore(progress);
    this.#position = progress.position;
    this.#totals = { ...replica.totals };
    this.#deferNext(length);
    options.logger.info(
      { event: "host-log-restored", position: progress.position },
      "restored a snapshot",
    );
  }

  #isDue(): boolean {
    const { replica, options, world } = this.#context;
    const bytes = replica.totals.bytes - this.#totals.bytes;
    const isDeferred = bytes < this.#deferral.bytes && world.timers.now() < this.#deferral.until;
    const counted = isDeferred ? "withCommands" : "entries";
    const entries = replica.totals[counted] - this.#totals[counted];
    return entries >= options.snapshotEntries || bytes >= SNAPSHOT_BYTES;
  }

  /** @param length the size in bytes of the snapshot that was just saved or restored */
  #deferNext(length: number): void {
    const { options, world } = this.#context;
    if (!options.defersSnapshots) return;
    this.#deferral = { bytes: length * DEFERRAL_SHARE, until: world.timers.now() + DEFERRAL_MS };
  }

  /** Calls `inspect` immediately, because the backend may reuse its buffer. */
  async #load<T>(inspect: (bytes: Loaded) => T): Promise<T> {
    const bytes = await this.#call("loadSnapshot", () =>
      this.#context.options.backend.loadSnapshot(),
    );
    this.#context.failures.onSuccess("loadSnapshot()");
    return inspect(bytes ?? undefined);
  }

  /** Loads the newest snapshot until `accept` returns a value, at most `READS.count` times. */
  async #loadUntil<T>(accept: (bytes: Loaded) => T | undefined): Promise<T | undefined> {
    const { world, stopping } = this.#context;
    for (let count = 0; count < READS.count; count++) {
      if (count > 0) await world.timers.wait(READS.pauseMs, stopping.signal);
      const accepted = await this.#load(accept);
      if (accepted !== undefined) return accepted;
    }
    return undefined;
  }

  /** Runs one task at a time, because a machine may support only one capture. */
  async #enqueue<T>(work: () => Promise<T>): Promise<T> {
    while (this.#running !== undefined) await this.#running;
    const running = work().finally(() => {
      this.#running = undefined;
    });
    this.#running = running.catch(() => undefined);
    return running;
  }

  async #report<T>(operation: Operation, work: () => Promise<T>): Promise<T> {
    try {
      const result = await work();
      this.#context.failures.onSuccess(operation);
      return result;
    } catch (error) {
      this.#context.failures.onFailure(operation, error);
      this.#retryAt = this.#context.world.timers.now() + RETRY_MS;
      throw error;
    }
  }

  async #saveState(): Promise<Saved> {
    const { replica, stopping } = this.#context;
    const { position } = replica.progress;
    this.#totals = { ...replica.totals };
    const bytes = await this.#encodeState(stopping.signal);
    const saved = { position, length: bytes.length, crc: crc32(bytes) };
    await failpoint("host-log/before-save");
    await this.save(position, bytes);
    return this.#readBack(saved);
  }

  #trim(): Promise<void> {
    const before = this.#trimsBefore;
    return this.#report("trim()", async () => {
      await failpoint("host-log/before-trim");
      // No entry precedes position 1, and nats-server 2.10 takes that bound to mean all entries.
      if (before > 1) await this.#call("trim", () => this.#context.options.backend.trim(before));
    });
  }

  async #encodeState(signal: AbortSignal): Promise<Uint8Array> {
    const { replica, world } = this.#context;
    signal.throwIfAborted();
    const view = this.#capture();
    try {
      return await encodeState(replica.progress, view.chunks(), { timers: world.timers, signal });
    } finally {
      view.release();
    }
  }

  #capture(): SnapshotView {
    try {
      return this.#context.options.machine.capture();
    } catch (error) {
      this.#context.stopping.abort(error);
      throw error;
    }
  }

  /**
   * Reads a snapshot back, because after a trim it is the only copy of the state.
   * @param checkOther throws to refuse a snapshot that another node has saved
   */
  async #readBack(saved: Saved, checkOther?: (other: Snapshot) => void): Promise<Saved> {
    const { position } = saved;
    // Decoding a million chunks would block the leader for long enough to cost it its role.
    const accept = (bytes: Loaded) => isCopy(bytes, saved) || decodeIfIncludes(bytes, position);
    const found = await this.#loadUntil(accept).catch((error: unknown) => {
      // Only another save replaces a snapshot that is damaged or missing.
      const isDamaged = error instanceof OracleError && error.code === "TSO_WRONG_FORMAT";
      if (!isDamaged) this.#unread = saved;
      throw error;
    });
    if (typeof found === "object") checkOther?.(found);
    if (found !== undefined) {
      this.#position = Math.max(this.#position, position);
      this.#deferNext(saved.length);
      return saved;
    }
    throw invalidOption(
      `the backend has saved a snapshot at position ${position}, but loadSnapshot() returns an older one or none. Store each snapshot under its position, and load the one with the highest number`,
    );
  }

  #call<T>(operation: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#context.within(
      DEADLINES * this.#context.options.deadlineMs,
      operation,
      work,
      signal,
    );
  }
}

/** Nodes of one log read the same entry at each position. Old snapshots have no checksum. */
function checkSameLog(own: Progress, other: Progress): void {
  if (other.position !== own.position || other.crc === undefined || other.crc === own.crc) return;
  throw invalidOption(
    `another log has saved a snapshot at position ${own.position}. Each log needs its own storage for snapshots: check the backend's settings`,
  );
}

function isCopy(bytes: Loaded, { length, crc }: Saved): boolean {
  return isBytes(bytes) && bytes.length === length && crc32(bytes) === crc;
}

function decodeLoaded(bytes: Loaded): Snapshot | undefined {
  const snapshot = bytes === undefined ? undefined : decodeSnapshot(bytes);
  return snapshot?.progress.position === 0 ? undefined : snapshot;
}

function decodeIfIncludes(bytes: Loaded, position: number): Snapshot | undefined {
  const snapshot = decodeLoaded(bytes);
  return snapshot !== undefined && snapshot.progress.position >= position ? snapshot : undefined;
}
