/** A key-value store with snapshot isolation. README.md explains it. */
import { setTimeout } from "node:timers/promises";
import type { OracleClient } from "tsoracle/client";

export class WriteConflict extends Error {}

export interface Transaction {
  get(key: string): Promise<number | undefined>;
  set(key: string, value: number): void;
}

export class MvccStore {
  readonly #oracle: Pick<OracleClient, "getTs">;
  /** The versions of each key, newest first. */
  readonly #versions = new Map<string, { commitTs: bigint; value: number }[]>();
  /** The keys that are being committed. Each promise resolves when its key is unlocked. */
  readonly #locks = new Map<string, Promise<void>>();

  constructor(oracle: Pick<OracleClient, "getTs">) {
    this.#oracle = oracle;
  }

  /** Runs `fn` on a snapshot, and commits its writes. If it rejects, nothing was written. */
  async transact<T>(fn: (tx: Transaction) => Promise<T> | T): Promise<T> {
    const startTs = await this.#oracle.getTs();
    const writes = new Map<string, number>();
    const result = await fn({
      get: async (key) => writes.get(key) ?? this.#read(key, startTs),
      set: (key, value) => void writes.set(key, value),
    });
    if (writes.size > 0) await this.#commit(writes, startTs);
    return result;
  }

  async #read(key: string, startTs: bigint): Promise<number | undefined> {
    // The lock's owner may commit below startTs. Any later owner will commit above it.
    await this.#locks.get(key);
    return this.#versions.get(key)?.find(({ commitTs }) => commitTs < startTs)?.value;
  }

  async #commit(writes: Map<string, number>, startTs: bigint): Promise<void> {
    // There is no await between checking and locking, so they are one atomic step.
    for (const key of writes.keys()) {
      const newestTs = this.#versions.get(key)?.[0]?.commitTs ?? 0n;
      if (this.#locks.has(key) || newestTs > startTs) {
        throw new WriteConflict(`another transaction writes ${key}`);
      }
    }
    let unlock = (): void => undefined;
    const unlocked = new Promise<void>((resolve) => {
      unlock = resolve;
    });
    for (const key of writes.keys()) this.#locks.set(key, unlocked);
    try {
      const commitTs = await this.#oracle.getTs(); // Only after every key is locked.
      for (const [key, value] of writes) {
        await setTimeout(1); // Stands in for the latency of real storage.
        this.#versions.set(key, [{ commitTs, value }, ...(this.#versions.get(key) ?? [])]);
      }
    } finally {
      for (const key of writes.keys()) this.#locks.delete(key);
      unlock();
    }
  }
}
