/**
 * Another system's copy of a table, in which the last write wins. It stays correct only if a consumer
 * runs on one node at a time. In the two cases that the guarantee excludes, it rejects older values.
 */
import type { FaultyProcess } from "./faulty-process.ts";
import type { Hosts } from "./hosts.ts";

export class Copy {
  /** The number of writes that have ended because their signal was aborted. */
  aborted = 0;
  readonly #hosts: Hosts;
  readonly #tables = new Map<string, Map<bigint, bigint>>();
  readonly #cutUntil = new Map<FaultyProcess, number>();
  readonly #pauses = new Map<FaultyProcess, number>();
  /** The number of `lead()` calls that may have deposed a leader whose lease is still valid. */
  #forcedBids = 0;
  readonly #awaitingWrite: ((writer: FaultyProcess) => void)[] = [];

  constructor(hosts: Hosts) {
    this.#hosts = hosts;
  }

  read(table: string): Map<bigint, bigint> {
    const rows = this.#tables.get(table) ?? new Map();
    this.#tables.set(table, rows);
    return rows;
  }

  /** Writes rows whose values only increase, after a network delay that `signal` can abort. */
  async write(
    table: string,
    writes: readonly { readonly key: bigint; readonly row: bigint }[],
    process: FaultyProcess,
    signal: AbortSignal,
  ): Promise<void> {
    const { prng, timers } = this.#hosts;
    if (process.isFaulty) this.#awaitingWrite.shift()?.(process);
    const pauses = this.#pauses.get(process);
    const isSlow = process.isFaulty && prng.chance(0.02);
    await process.timers.wait(prng.below(isSlow ? 1_000 : 5), signal);
    const outageMs = (this.#cutUntil.get(process) ?? 0) - timers.now();
    if (outageMs > 0) await process.timers.wait(outageMs, signal);
    if (signal.aborted) this.aborted += 1;
    signal.throwIfAborted();
    const mayOverlap = this.#forcedBids > 0 || this.#pauses.get(process) !== pauses;
    const rows = this.read(table);
    for (const { key, row } of writes) {
      if (!mayOverlap || row > (rows.get(key) ?? 0n)) rows.set(key, row);
    }
  }

  /** Injects a fault during the next write. Writes are short, so random faults rarely hit one. */
  atNextWrite(inject: (writer: FaultyProcess) => void): void {
    this.#awaitingWrite.push(inject);
  }

  onCut(process: FaultyProcess, ms: number): void {
    this.#cutUntil.set(process, this.#hosts.timers.now() + ms);
  }

  onPause(process: FaultyProcess): void {
    this.#pauses.set(process, (this.#pauses.get(process) ?? 0) + 1);
  }

  /** @param ended resolves once the lease of any leader that `lead()` deposed has expired */
  onLead(ended: Promise<unknown>): void {
    this.#forcedBids += 1;
    void ended.then(() => {
      this.#forcedBids -= 1;
    });
  }
}
