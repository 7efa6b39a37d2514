/**
 * Pages of the list of sequences. The work is done in short slices, and the event loop serves other
 * requests between them.
 */

import { type Epoch, epochParts } from "../../base/epoch.ts";
import { ListSeqsResponse, type Sequence } from "../../gen/tsoracle/node/v1/node.ts";
import type { OracleView } from "../../oracle/driver.ts";
import { encode } from "../rpc/unary.ts";
import { TimeSlice } from "../shared/time-slice.ts";
import { Smallest, SortedTexts } from "./sorted-texts.ts";

export interface PageRequest {
  /**
   * The last key of the previous page, which stays valid while keys are created; empty for the
   * first page.
   */
  readonly after: string;
  readonly size: number;
}

/** Sequences encoded, and keys looked at, between two readings of the clock. */
const SEQUENCES_PER_CHECK = 8;
const KEYS_PER_CHECK = 32;
/** With more new keys than this, a page does not wait until they are sorted. */
const NEW_KEYS_MAX = 10_000;

export class SequencePages {
  /** A view is replaced when a snapshot is installed; its order then goes with it. */
  readonly #orders = new WeakMap<OracleView, SequenceOrder>();

  /**
   * Returns a page as an encoded message, made of several: concatenated protobuf messages decode as
   * one. Call it again only after it has returned.
   */
  async read(
    { view, epoch }: { readonly view: OracleView; readonly epoch: Epoch },
    { after, size }: PageRequest,
  ): Promise<Uint8Array> {
    const order = this.#orders.get(view) ?? new SequenceOrder();
    this.#orders.set(view, order);
    const { pause } = new TimeSlice();
    const update = (): Promise<void> => order.update(view, new TimeSlice().pause);
    // Sorting a million keys takes seconds. Until it is done, pages are found without it.
    if (view.sequenceCount - order.size > NEW_KEYS_MAX) {
      const keys = await smallest(view, after, size + 1, pause);
      void update();
      return encodePage({ view, epoch }, keys, size, pause);
    }
    await update();
    return encodePage({ view, epoch }, order.above(after, size + 1), size, pause);
  }
}

type Pause = TimeSlice["pause"];

/** Encodes the first `size` of `keys`; one more tells that there is another page. */
async function encodePage(
  { view, epoch }: { readonly view: OracleView; readonly epoch: Epoch },
  keys: readonly string[],
  size: number,
  pause: Pause,
): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for (let at = 0; at < Math.min(size, keys.length); at += SEQUENCES_PER_CHECK) {
    const sequences = keys
      .slice(at, Math.min(at + SEQUENCES_PER_CHECK, size))
      .map((key): Sequence => ({ key, ...(view.sequence(key) ?? { first: 0n, next: 0n }) }));
    parts.push(encode(ListSeqsResponse, { sequences, nextPageToken: "", epoch: undefined }));
    await pause();
  }
  const nextPageToken = keys.length > size ? (keys[size - 1] ?? "") : "";
  parts.push(encode(ListSeqsResponse, { sequences: [], nextPageToken, epoch: epochParts(epoch) }));
  return Buffer.concat(parts);
}

/** The `count` smallest keys above `after`, found in one pass over all of them. */
async function smallest(
  view: OracleView,
  after: string,
  count: number,
  pause: Pause,
): Promise<readonly string[]> {
  const found = new Smallest<string>(after, count);
  let looked = 0;
  for (const [key] of view.sequences()) {
    looked += 1;
    if (looked % KEYS_PER_CHECK === 0) await pause();
    found.offer(key, key);
  }
  return found.items;
}

// The keys of all sequences in the order of their UTF-8 bytes, for lists that are read page by
// page. Sequences are never removed, so once the order is known only new keys are added to it.

export class SequenceOrder {
  readonly #keys = new SortedTexts();
  #size = 0;
  #updating: Promise<void> | undefined;

  /** How many keys it has. */
  get size(): number {
    return this.#size;
  }

  /**
   * Adds the keys that were created since the last call. `view` must be the one of the earlier
   * calls. `pause` is awaited between short pieces of work.
   */
  async update(view: OracleView, pause: () => Promise<void>): Promise<void> {
    while (this.#updating !== undefined) await this.#updating;
    if (view.sequenceCount === this.#size) return;
    this.#updating = this.#addNew(view, pause).finally(() => {
      this.#updating = undefined;
    });
    await this.#updating;
  }

  /** The `count` smallest keys above `after`, ascending. */
  above(after: string, count: number): readonly string[] {
    return this.#keys.above(after, count);
  }

  async #addNew(view: OracleView, pause: () => Promise<void>): Promise<void> {
    let index = 0;
    for (const [key] of view.sequences()) {
      index += 1;
      if (index % 32 === 0) await pause();
      // a view lists its sequences in the order in which they were created
      if (index <= this.#size) continue;
      this.#keys.add(key);
      this.#size = index;
    }
  }
}
