/**
 * Lists the claims of one sequence in pages, in UTF-8 byte order. The work is split into short time
 * slices, so that the event loop can serve other requests in between.
 */

import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { ClaimView, StoredClaim } from "../../oracle/rules/claims/state.ts";
import { TimeSlice } from "../shared/time-slice.ts";
import { Smallest, SortedStrings } from "./sorted-strings.ts";

export interface WantedClaims {
  readonly key: string;
  /** If set, selects only the claim whose block contains this value. */
  readonly number: bigint | undefined;
  /** The last claim of the previous page; empty for the first page. */
  readonly after: string;
  readonly count: number;
}

/** The number of claims scanned between clock checks. */
const CLAIMS_PER_CHECK = 64;
/** If more claims than this are unsorted, a page is built by scanning instead of waiting. */
const NEW_CLAIMS_MAX = 10_000;
/** How long a sorted index is kept after its last page, in ms. It uses up to 60 bytes per claim. */
export const KEPT_MS = 10_000;

export class ClaimPages {
  readonly #timers: ServerTimers;
  /** The index of the most recently listed sequence. */
  #order: ClaimIndex | undefined;
  #forgetLater: (() => void) | undefined;

  constructor(timers: ServerTimers) {
    this.#timers = timers;
  }

  /** Calls must not overlap. */
  async read(claims: ClaimView, wanted: WantedClaims): Promise<readonly StoredClaim[]> {
    const { key, number, after } = wanted;
    if (number !== undefined) return findOwner(claims, key, number, this.#timers);
    const known = this.#order?.isOf(claims, key) === true ? this.#order : undefined;
    // Most listings need only one page, and a small set of claims is cheap to scan.
    if (known === undefined && (after === "" || claims.count <= NEW_CLAIMS_MAX)) {
      return scanForPage(claims, wanted, this.#timers);
    }
    const order = known ?? new ClaimIndex(claims, key, this.#timers);
    this.#order = order;
    this.#forgetLater?.();
    try {
      return await readPage(order, claims, wanted, this.#timers);
    } finally {
      this.#forgetLater = this.#forget(order);
    }
  }

  /** Discards the index after `KEPT_MS` without use. Returns a function that cancels the timer. */
  #forget(order: ClaimIndex): () => void {
    const stop = this.#timers.every(KEPT_MS, () => {
      if (order.isUpdating) return;
      stop();
      this.#order = undefined;
    });
    return stop;
  }
}

async function readPage(
  order: ClaimIndex,
  claims: ClaimView,
  wanted: WantedClaims,
  timers: ServerTimers,
): Promise<readonly StoredClaim[]> {
  const isFarBehind = order.missing > NEW_CLAIMS_MAX;
  const updated = order.update();
  if (isFarBehind) return scanForPage(claims, wanted, timers);
  await updated;
  return order.above(wanted);
}

/** A sorted index of one sequence's claims. Dropped claims stay in it and are filtered on read. */
class ClaimIndex {
  readonly #claims: ClaimView;
  readonly #key: string;
  readonly #timers: ServerTimers;
  readonly #names = new SortedStrings();
  /** The ordinal of the first claim that has not been indexed. */
  #next = 0;
  #updating: Promise<void> | undefined;

  constructor(claims: ClaimView, key: string, timers: ServerTimers) {
    this.#claims = claims;
    this.#key = key;
    this.#timers = timers;
  }

  isOf(claims: ClaimView, key: string): boolean {
    return claims === this.#claims && key === this.#key;
  }

  /** The number of claims, in any sequence, stored since the last update. */
  get missing(): number {
    return this.#claims.recorded - this.#next;
  }

  get isUpdating(): boolean {
    return this.#updating !== undefined;
  }

  update(): Promise<void> {
    this.#updating ??= this.#addNew().finally(() => {
      this.#updating = undefined;
    });
    return this.#updating;
  }

  async above({ after, count }: WantedClaims): Promise<readonly StoredClaim[]> {
    const { pause } = new TimeSlice(this.#timers);
    const found: StoredClaim[] = [];
    let last = after;
    while (found.length < count) {
      const names = this.#names.above(last, count - found.length);
      if (names.length === 0) break;
      for (const name of names) {
        const claim = this.#claims.claim(this.#key, name);
        // A claim that was dropped and then used again appears twice.
        if (claim !== undefined && name !== last) found.push({ key: this.#key, name, ...claim });
        last = name;
      }
      await pause();
    }
    return found;
  }

  async #addNew(): Promise<void> {
    const { pause } = new TimeSlice(this.#timers);
    let scanned = 0;
    for (const { key, name } of this.#claims.claims(this.#next, this.#key)) {
      if (key === this.#key) this.#names.add(name);
      scanned += 1;
      if (scanned % CLAIMS_PER_CHECK === 0) await pause();
    }
    this.#next = this.#claims.recorded;
  }
}

async function findOwner(
  claims: ClaimView,
  key: string,
  number: bigint,
  timers: ServerTimers,
): Promise<readonly StoredClaim[]> {
  const { pause } = new TimeSlice(timers);
  let scanned = 0;
  for (const claim of claims.claims(undefined, key)) {
    scanned += 1;
    if (scanned % CLAIMS_PER_CHECK === 0) await pause();
    const { first, count } = claim;
    if (claim.key === key && number >= first && number < first + BigInt(count)) return [claim];
  }
  return [];
}

/** Finds a page in one pass over the sequence's claims, without a sorted index. */
async function scanForPage(
  claims: ClaimView,
  { key, after, count }: WantedClaims,
  timers: ServerTimers,
): Promise<readonly StoredClaim[]> {
  const { pause } = new TimeSlice(timers);
  const found = new Smallest<StoredClaim>(after, count);
  let scanned = 0;
  for (const claim of claims.claims(undefined, key)) {
    scanned += 1;
    if (scanned % CLAIMS_PER_CHECK === 0) await pause();
    if (claim.key === key) found.offer(claim.name, claim);
  }
  return found.items;
}
