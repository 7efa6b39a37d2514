/**
 * Assigns the gaps of a sequence to the unanswered requests that may have filled them. This is an
 * exact cover problem, so the search has a limit. It is fast for the requests that a crash leaves
 * behind: many small counts, few of which fit into any one gap.
 */
import { compare } from "../../lib/base/compare.ts";

/** The values `[start, end)` of a key that no response contains. */
export interface Gap {
  readonly key: string;
  readonly start: bigint;
  readonly end: bigint;
}

/**
 * An unanswered request. It either allocated all of its blocks atomically between `invokedAt` and
 * `endedAt`, or allocated none.
 */
export interface Claim<R> {
  readonly request: R;
  readonly blocks: readonly ClaimedBlock[];
  readonly invokedAt: bigint;
  /** Undefined if the request may take effect at any later time. */
  readonly endedAt: bigint | undefined;
}

export interface ClaimedBlock {
  readonly key: string;
  readonly count: bigint;
  /** The lowest value at which the block can begin. */
  readonly from: bigint;
  /** The highest possible end of the block. Undefined if it may lie above every known value. */
  readonly to: bigint | undefined;
}

export interface Placed<R> extends Gap {
  readonly claim: Claim<R>;
}

export interface Assignment<R> {
  readonly assigned: readonly Placed<R>[];
  /**
   * Groups of gaps for which no assignment was found. `exhausted` means that every possibility was
   * tried, so none exists.
   */
  readonly unexplained: readonly {
    readonly gaps: readonly Gap[];
    readonly tried: number;
    readonly exhausted: boolean;
  }[];
}

/**
 * Fills every gap exactly, without overlaps, or reports which gaps cannot be filled.
 * @param max the maximum number of placements to try for each group of interdependent gaps
 */
export function assignGaps<R>(
  gaps: readonly Gap[],
  claims: readonly Claim<R>[],
  max: number,
): Assignment<R> {
  const assigned: Placed<R>[] = [];
  const unexplained: { gaps: readonly Gap[]; tried: number; exhausted: boolean }[] = [];
  for (const part of independentParts(gaps, claims)) {
    const search = new AssignmentSearch(part.gaps, part.claims, max);
    if (search.run()) assigned.push(...search.placed);
    else unexplained.push({ gaps: part.gaps, tried: search.tried, exhausted: search.tried < max });
  }
  return { assigned, unexplained };
}

interface Part<R> {
  readonly gaps: readonly Gap[];
  readonly claims: readonly Claim<R>[];
}

/**
 * Splits the gaps into groups that can be solved separately: two gaps belong together if one
 * request can reach both, or if a chain of such gaps connects them. Each crash usually makes one
 * group.
 */
function independentParts<R>(
  gaps: readonly Gap[],
  claims: readonly Claim<R>[],
): readonly Part<R>[] {
  const parent = gaps.map((_, index) => index);
  const rootOf = (index: number): number => {
    let at = index;
    while (parent[at] !== undefined && parent[at] !== at) at = parent[at] ?? at;
    parent[index] = at;
    return at;
  };
  const indexes = new Map<string, number[]>();
  gaps.forEach(({ key }, index) => {
    indexes.set(key, [...(indexes.get(key) ?? []), index]);
  });
  const useful = claims.flatMap((claim) => {
    const reach: number[] = [];
    for (const block of claim.blocks) {
      const fitting = (indexes.get(block.key) ?? []).filter((index) => fits(block, gaps[index]));
      // This block fits nowhere, so the request had no effect at all.
      if (fitting.length === 0 && block.to !== undefined) return [];
      reach.push(...fitting);
    }
    const [first] = reach;
    if (first === undefined) return [];
    for (const index of reach) parent[rootOf(index)] = rootOf(first);
    return [{ claim, index: first }];
  });
  const parts = new Map<number, { gaps: Gap[]; claims: Claim<R>[] }>();
  gaps.forEach((gap, index) => {
    const part = parts.get(rootOf(index)) ?? { gaps: [], claims: [] };
    part.gaps.push(gap);
    parts.set(rootOf(index), part);
  });
  for (const { claim, index } of useful) parts.get(rootOf(index))?.claims.push(claim);
  return [...parts.values()];
}

/** A gap contains no known value, so it lies entirely inside or outside a block's limits. */
function fits({ count, from, to }: ClaimedBlock, gap: Gap | undefined): boolean {
  return (
    gap !== undefined &&
    from <= gap.start &&
    (to === undefined || gap.end <= to) &&
    count <= gap.end - gap.start
  );
}

/** A gap while the search fills it. */
interface OpenGap extends Gap {
  /** The number of values that are still unassigned. */
  left: bigint;
  /**
   * For each item, the sums that the fitting blocks of this item and all later ones can make. Bit i
   * is set if they can fill i values.
   */
  readonly reachable: readonly bigint[];
}

/** A request, with those of its blocks whose keys have gaps in this group. */
interface Item<R> {
  readonly claim: Claim<R>;
  readonly blocks: readonly ClaimedBlock[];
  /** Equal for requests that are interchangeable: an earlier one fits wherever a later one does. */
  readonly kind: string;
  /**
   * The gap of each block, or undefined for a block above every known value. Empty if the request
   * had no effect.
   */
  readonly chosen: (number | undefined)[];
}

/**
 * The last choice for an item of this kind. Later items of the kind need not try earlier gaps, nor
 * any gap once one was left out: they are interchangeable, so that would repeat a case.
 */
interface KindState {
  /** The gap of the last item, for items with a single block. */
  gap: number;
  isLeftOut: boolean;
}

/** The largest gap for which sums are computed. Larger gaps give the same result more slowly. */
const SUMS_MAX = 100_000n;

/**
 * Backtracks over the requests in the order of their `invokedAt`. For each one it tries the lowest
 * gap first, and "had no effect" last, as that is what servers usually do. It abandons a branch as
 * soon as the remaining blocks cannot fill some gap exactly.
 */
class AssignmentSearch<R> {
  tried = 0;
  readonly placed: Placed<R>[] = [];
  readonly #max: number;
  readonly #gaps: readonly OpenGap[];
  readonly #items: readonly Item<R>[];
  readonly #kinds = new Map<string, KindState>();
  /** States from which the remaining items cannot fill the gaps. */
  readonly #deadEnds = new Set<string>();
  /** The number of times that all gaps were filled and the order of the blocks was checked. */
  #arrangements = 0;

  constructor(gaps: readonly Gap[], claims: readonly Claim<R>[], max: number) {
    this.#max = max;
    const keys = new Set(gaps.map(({ key }) => key));
    this.#items = [...claims]
      .sort((a, b) => compare(a.invokedAt, b.invokedAt))
      .map((claim) => {
        const blocks = claim.blocks.filter(({ key }) => keys.has(key));
        const counts = blocks.map(({ key, count }) => `${count} ${JSON.stringify(key)}`);
        return { claim, blocks, kind: `${claim.endedAt} ${counts.join(" ")}`, chosen: [] };
      });
    this.#gaps = [...gaps]
      .sort((a, b) => compare(a.start, b.start))
      .map((gap) => ({ ...gap, left: gap.end - gap.start, reachable: this.#reachableIn(gap) }));
    for (const { kind } of this.#items) this.#kinds.set(kind, { gap: 0, isLeftOut: false });
  }

  run(): boolean {
    return this.#decide(0);
  }

  #reachableIn(gap: Gap): readonly bigint[] {
    const size = gap.end - gap.start;
    if (size > SUMS_MAX) return [];
    const reachable = [1n];
    for (const { blocks } of this.#items.toReversed()) {
      const fitting = blocks.filter((block) => block.key === gap.key && fits(block, gap));
      reachable.push(
        fitting.reduce(
          (sums, { count }) => (sums | (sums << count)) & ((1n << (size + 1n)) - 1n),
          reachable.at(-1) ?? 1n,
        ),
      );
    }
    return reachable.reverse();
  }

  /** Decides the items starting at `index`. */
  #decide(index: number): boolean {
    const canAddUp = this.#gaps.every(
      ({ left, reachable }) =>
        reachable[index] === undefined || ((reachable[index] >> left) & 1n) === 1n,
    );
    if (!canAddUp) return false;
    const item = this.#items[index];
    if (item === undefined) return this.#gaps.every(({ left }) => left === 0n) && this.#arrange();
    const state = this.#stateAt(index);
    if (this.#deadEnds.has(state)) return false;
    const arrangements = this.#arrangements;
    if (this.#choose(index, item, 0) || this.#leaveOut(index, item)) return true;
    if (this.tried < this.#max && this.#arrangements === arrangements) this.#deadEnds.add(state);
    return false;
  }

  /** Chooses a gap for block `number` of the item and for its later blocks, then continues. */
  #choose(index: number, item: Item<R>, number: number): boolean {
    const kind = this.#kinds.get(item.kind);
    if (kind === undefined || kind.isLeftOut) return false;
    const block = item.blocks[number];
    if (block === undefined) {
      return item.chosen.some((gap) => gap !== undefined) && this.#decide(index + 1);
    }
    const before = kind.gap;
    const alone = item.blocks.length === 1;
    for (let at = alone ? before : 0; at < this.#gaps.length; at++) {
      const gap = this.#gaps[at];
      if (
        gap === undefined ||
        gap.key !== block.key ||
        gap.left < block.count ||
        !fits(block, gap)
      ) {
        continue;
      }
      if (this.tried >= this.#max) return false;
      this.tried += 1;
      gap.left -= block.count;
      if (alone) kind.gap = at;
      item.chosen.push(at);
      if (this.#choose(index, item, number + 1)) return true;
      item.chosen.pop();
      kind.gap = before;
      gap.left += block.count;
    }
    if (block.to !== undefined || alone) return false;
    item.chosen.push(undefined);
    if (this.#choose(index, item, number + 1)) return true;
    item.chosen.pop();
    return false;
  }

  #leaveOut(index: number, { kind: name }: Item<R>): boolean {
    const kind = this.#kinds.get(name);
    if (kind === undefined || this.tried >= this.#max) return false;
    this.tried += 1;
    const before = kind.isLeftOut;
    kind.isLeftOut = true;
    if (this.#decide(index + 1)) return true;
    kind.isLeftOut = before;
    return false;
  }

  /** Everything that the remaining choices depend on, except the order of blocks within a gap. */
  #stateAt(index: number): string {
    const kinds = [...this.#kinds.values()].map(({ gap, isLeftOut }) => (isLeftOut ? "-" : gap));
    return `${index} ${this.#gaps.map(({ left }) => left).join()} ${kinds.join()}`;
  }

  /**
   * Puts the chosen blocks into each gap in the order of `invokedAt`, which agrees with real time
   * within the gap. Fails if, across two gaps of a key, a block follows one that was requested only
   * after its own request had ended.
   */
  #arrange(): boolean {
    this.#arrangements += 1;
    const chosen = this.#gaps.map((): { readonly claim: Claim<R>; readonly count: bigint }[] => []);
    for (const { claim, blocks, chosen: gaps } of this.#items) {
      for (const [number, { count }] of blocks.entries()) {
        chosen[gaps[number] ?? -1]?.push({ claim, count });
      }
    }
    const placed: Placed<R>[] = [];
    const latest = new Map<string, bigint>();
    for (const [index, { key, start }] of this.#gaps.entries()) {
      let at = start;
      for (const { claim, count } of chosen[index] ?? []) {
        const asked = latest.get(key);
        if (asked !== undefined && claim.endedAt !== undefined && claim.endedAt < asked) {
          return false;
        }
        if (asked === undefined || asked < claim.invokedAt) latest.set(key, claim.invokedAt);
        placed.push({ key, start: at, end: at + count, claim });
        at += count;
      }
    }
    this.placed.push(...placed);
    return true;
  }
}
