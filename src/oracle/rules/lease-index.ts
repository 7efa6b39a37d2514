/** Finds stored leases without a scan, so that no request costs more beside many other leases. */
import { createTree } from "../../lib/base/collections/b-tree.ts";
import { decodeLatin1 } from "../../lib/base/encoding/bytes.ts";

/** A lease of `holder` until `expiresAtMs`. It holds the safe frontier at or below `bound`. */
export interface Lease {
  /**
   * The bound at which the lease was acquired. Each new lease raises the high water, so IDs are
   * never reused.
   */
  readonly id: number;
  readonly holder: Uint8Array;
  readonly holderEpoch: bigint;
  readonly ttlMs: number;
  /** The inclusive upper bound, in physical ms. It never exceeds the high water. */
  readonly bound: number;
  readonly expiresAtMs: number;
  /**
   * The holder epoch of the lease that replaced this one. A superseded lease holds the safe
   * frontier back until it expires.
   */
  readonly supersededBy?: bigint | undefined;
}

/** Two levels of nodes of this size hold the default limit of leases. */
const createIndex = <K, V>(compare: (a: K, b: K) => number) => createTree<K, V>(compare, 128);

export class LeaseIndex {
  readonly #byId = createIndex<number, Lease>((a, b) => a - b);
  readonly #byBound = createIndex<Lease, true>((a, b) => a.bound - b.bound || a.id - b.id);
  readonly #byEnd = createIndex<Lease, true>(
    (a, b) => a.expiresAtMs - b.expiresAtMs || a.id - b.id,
  );
  readonly #supersededByHolder = new Map<string, Set<Lease>>();

  /** Infinite without leases. */
  get lowestBound(): number {
    return this.#byBound.minKey()?.bound ?? Number.POSITIVE_INFINITY;
  }

  /** Yields the leases with a higher ID, in ascending order. */
  *listAfter(id: number): Iterable<Lease> {
    for (const [, lease] of this.#byId.entries(id + 1)) yield lease;
  }

  /** Yields the leases that have expired when the stored clock reads `clock`. */
  *listExpired(clock: number): Iterable<Lease> {
    for (const [lease] of this.#byEnd.entries()) {
      if (lease.expiresAtMs > clock) return;
      yield lease;
    }
  }

  listSuperseded(holder: Uint8Array): Iterable<Lease> {
    return this.#supersededByHolder.get(decodeLatin1(holder)) ?? [];
  }

  /** Adds a lease, in place of any with its ID. */
  set(lease: Lease): void {
    this.delete(lease.id);
    this.#byId.set(lease.id, lease);
    this.#byBound.set(lease, true);
    this.#byEnd.set(lease, true);
    if (lease.supersededBy === undefined) return;
    const key = decodeLatin1(lease.holder);
    this.#supersededByHolder.set(key, (this.#supersededByHolder.get(key) ?? new Set()).add(lease));
  }

  delete(id: number): void {
    const lease = this.#byId.get(id);
    if (lease === undefined) return;
    this.#byId.delete(id);
    this.#byBound.delete(lease);
    this.#byEnd.delete(lease);
    if (lease.supersededBy === undefined) return;
    const key = decodeLatin1(lease.holder);
    const superseded = this.#supersededByHolder.get(key);
    if (superseded?.delete(lease) && superseded.size === 0) this.#supersededByHolder.delete(key);
  }
}
