/**
 * Pages of the claims of one sequence, in the order of their UTF-8 bytes. The work is done in short
 * slices, and the event loop serves other requests between them.
 */

import type { ClaimView, StoredClaim } from "../../oracle/rules/claims/state.ts";
import type { ServerTimers } from "../../timers.ts";
import { TimeSlice } from "../shared/time-slice.ts";
import { Smallest, SortedTexts } from "./sorted-texts.ts";

export interface WantedClaims {
  readonly key: string;
  /** Only the claim that has this value. */
  readonly number: bigint | undefined;
  /** The last claim of the previous page; empty for the first page. */
  readonly after: string;
  readonly count: number;
}

/** Claims looked at between two readings of the clock. */
const CLAIMS_PER_CHECK = 64;
/** With more new claims than this, a page does not wait until they are sorted. */
const NEW_CLAIMS_MAX = 10_000;
/** How long the order of a list is kept after its last page, ms: up to 60 bytes a claim. */
export const KEPT_MS = 10_000;

export class ClaimPages {
  readonly #timers: Pick<ServerTimers, "every">;
  /** That of the list which was read last. */
  #order: ClaimOrder | undefined;
  #forgetLater: (() => void) | undefined;

  constructor(timers: Pick<ServerTimers, "every">) {
    this.#timers = timers;
  }

  /** Call it again only after it has returned. */
  async read(claims: ClaimView, wanted: WantedClaims): Promise<readonly StoredClaim[]> {
    const { key, number, after } = wanted;
    if (number !== undefined) return ownerOf(claims, key, number);
    const known = this.#order?.isOf(claims, key) === true ? this.#order : undefined;
    // Most lists end with their first page, and few claims are sorted as quickly as found.
    if (known === undefined && (after === "" || claims.count <= NEW_CLAIMS_MAX))
      return smallest(claims, wanted);
    const order = known ?? new ClaimOrder(claims, key);
    this.#order = order;
    this.#forgetLater?.();
    try {
      return await pageOf(order, claims, wanted);
    } finally {
      this.#forgetLater = this.#forget(order);
    }
  }

  /** Forgets the order once it was not used for a while. Returns the function that prevents it. */
  #forget(order: ClaimOrder): () => void {
    const stop = this.#timers.every(KEPT_MS, () => {
      if (order.isUpdating) return;
      stop();
      this.#order = undefined;
    });
    return stop;
  }
}

async function pageOf(
  order: ClaimOrder,
  claims: ClaimView,
  wanted: WantedClaims,
): Promise<readonly StoredClaim[]> {
  const isFarBehind = order.missing > NEW_CLAIMS_MAX;
  const updated = order.update();
  if (isFarBehind) return smallest(claims, wanted);
  await updated;
  return order.above(wanted);
}

/** The claims of one sequence. Those that were dropped since stay in it, and are left out later. */
class ClaimOrder {
  readonly #claims: ClaimView;
  readonly #key: string;
  readonly #names = new SortedTexts();
  /** The number of the first claim that was not looked at. */
  #next = 0;
  #updating: Promise<void> | undefined;

  constructor(claims: ClaimView, key: string) {
    this.#claims = claims;
    this.#key = key;
  }

  isOf(claims: ClaimView, key: string): boolean {
    return claims === this.#claims && key === this.#key;
  }

  /** How many claims were recorded since the last update, of any sequence. */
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
    const { pause } = new TimeSlice();
    const found: StoredClaim[] = [];
    let last = after;
    while (found.length < count) {
      const names = this.#names.above(last, count - found.length);
      if (names.length === 0) break;
      for (const name of names) {
        const claim = this.#claims.claim(this.#key, name);
        // one that was dropped and taken again is there twice
        if (claim !== undefined && name !== last) found.push({ key: this.#key, name, ...claim });
        last = name;
      }
      await pause();
    }
    return found;
  }

  async #addNew(): Promise<void> {
    const { pause } = new TimeSlice();
    let looked = 0;
    for (const { key, name } of this.#claims.claims(this.#next)) {
      if (key === this.#key) this.#names.add(name);
      looked += 1;
      if (looked % CLAIMS_PER_CHECK === 0) await pause();
    }
    this.#next = this.#claims.recorded;
  }
}

async function ownerOf(
  claims: ClaimView,
  key: string,
  number: bigint,
): Promise<readonly StoredClaim[]> {
  const { pause } = new TimeSlice();
  let looked = 0;
  for (const claim of claims.claims()) {
    looked += 1;
    if (looked % CLAIMS_PER_CHECK === 0) await pause();
    const { first, count } = claim;
    if (claim.key === key && number >= first && number < first + BigInt(count)) return [claim];
  }
  return [];
}

/** Found in one pass over all claims, and kept in order meanwhile. */
async function smallest(
  claims: ClaimView,
  { key, after, count }: WantedClaims,
): Promise<readonly StoredClaim[]> {
  const { pause } = new TimeSlice();
  const found = new Smallest<StoredClaim>(after, count);
  let looked = 0;
  for (const claim of claims.claims()) {
    looked += 1;
    if (looked % CLAIMS_PER_CHECK === 0) await pause();
    if (claim.key === key) found.offer(claim.name, claim);
  }
  return found.items;
}
