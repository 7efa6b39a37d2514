/**
 * Checks from the history of all callers that sequences are gapless. The returned blocks must not
 * overlap, and every missing value below the highest known one must have been allocated by an
 * unanswered request. There must therefore be an exact assignment of the missing values to such
 * requests that agrees with real time, and in which each request allocated all of its blocks or
 * none. The limit of "Sequences have no gaps and no duplicates" allows only these gaps.
 */

import { compare } from "../../lib/base/compare.ts";
import { invariant } from "../../lib/base/invariant.ts";
import { assignGaps, type Claim, type Gap } from "./gap-assignment.ts";
import { overlaps, type Span, stepsBack } from "./real-time.ts";

/**
 * One GetSeq or GetSeqBatch call, which allocates all of its blocks or none. Omit requests that are
 * known to have been rejected.
 */
export interface SequenceRequest {
  /** At most one block for each key. */
  readonly blocks: readonly { readonly key: string; readonly count: number }[];
  readonly invokedAt: bigint;
  /** The response, with the first value of each block. Absent if the outcome is unknown. */
  readonly answer?:
    | { readonly starts: readonly bigint[]; readonly respondedAt: bigint }
    | undefined;
  /**
   * For an unanswered request, the time after which it can no longer take effect. If absent, the
   * request may take effect at any later time.
   */
  readonly endedAt?: bigint | undefined;
}

/** A read of the next value that a key would grant. */
export interface SequenceRead {
  readonly key: string;
  readonly next: bigint;
  readonly invokedAt: bigint;
  readonly respondedAt: bigint;
}

export interface SequenceHistory<R extends SequenceRequest = SequenceRequest> {
  readonly requests: readonly R[];
  readonly reads?: readonly SequenceRead[] | undefined;
  /** The first value of each key that does not begin at 0. */
  readonly first?: ReadonlyMap<string, bigint> | undefined;
  /**
   * The maximum number of placements that the search tries for each group of interdependent gaps.
   * @defaultValue 200000
   */
  readonly searchMax?: number | undefined;
}

export type SequenceViolation<R> =
  /** Two requests received the same value. */
  | { readonly type: "overlap"; readonly key: string; readonly earlier: R; readonly later: R }
  /** A request received a value below the key's first one. */
  | { readonly type: "below-first"; readonly key: string; readonly request: R }
  /**
   * `later` was requested after `earlier` had been answered, but received, or read, a lower value.
   */
  | {
      readonly type: "went-back";
      readonly key: string;
      readonly earlier: R | SequenceRead;
      readonly later: R | SequenceRead;
    }
  /** A read returned a value inside a block, although blocks are allocated atomically. */
  | {
      readonly type: "inside-block";
      readonly key: string;
      readonly request: R;
      readonly read: SequenceRead;
    }
  /**
   * No single order of the answered requests fits the blocks of every key, so some batch was not
   * applied atomically.
   */
  | { readonly type: "no-one-order"; readonly requests: readonly R[] }
  /** Values are missing that the unanswered requests cannot have allocated. */
  | { readonly type: "unexplained"; readonly gaps: readonly Gap[] }
  /** The search reached its limit. This proves nothing, so it does not count as a pass. */
  | { readonly type: "undecided"; readonly gaps: readonly Gap[]; readonly tried: number };

/** The values `[start, end)`, assigned to an unanswered request. */
export interface Assigned<R> extends Gap {
  readonly request: R;
}

export interface SequenceSummary<R> {
  readonly first: bigint;
  /** One above the highest value that is known to have been allocated. */
  readonly next: bigint;
  /** The number of blocks in responses. */
  readonly blocks: number;
  /** The number of values in these blocks. */
  readonly values: bigint;
  /** The values below `next` that no response contains, in order. */
  readonly missing: readonly Gap[];
  /**
   * The requests that may have allocated the missing values, in order. They fill `missing` exactly.
   */
  readonly assigned: readonly Assigned<R>[];
  /** The number of unanswered requests for this key. */
  readonly uncertain: number;
}

export interface SequenceReport<R> {
  readonly violations: readonly SequenceViolation<R>[];
  readonly keys: ReadonlyMap<string, SequenceSummary<R>>;
}

/** A known fact about a key: a returned block, or an empty span at the value of a read. */
interface Known<R> extends Span {
  readonly request?: R;
  readonly read?: SequenceRead;
}

/**
 * Checks that sequences have no gaps or duplicates, accounting for every value below the highest
 * one in any response or read. Nothing is known above that value, so read each key once more after
 * the last request has finished.
 */
export function checkSequence<R extends SequenceRequest>(
  history: SequenceHistory<R>,
): SequenceReport<R> {
  const known = knownByKey(history);
  const violations: SequenceViolation<R>[] = [];
  const summaries = new Map<string, SequenceSummary<R>>();
  for (const [key, spans] of known) {
    const first = history.first?.get(key) ?? 0n;
    violations.push(...findViolationsOfKey(key, first, spans));
    summaries.set(key, summarize(key, first, spans));
  }
  violations.push(...findOrderViolations(history.requests));

  const gaps = [...summaries.values()].flatMap(({ missing }) => missing);
  const bounds = new Map([...known].map(([key, spans]) => [key, createBounds(spans)]));
  const boundsOf = (key: string): Bounds => bounds.get(key) ?? createBounds([]);
  const claims = history.requests
    .filter(({ answer }) => answer === undefined)
    .map((request) => claimOf(request, boundsOf));
  const { assigned, unexplained } = assignGaps(gaps, claims, history.searchMax ?? 200_000);
  for (const { gaps: left, tried, exhausted } of unexplained) {
    violations.push(
      exhausted ? { type: "unexplained", gaps: left } : { type: "undecided", gaps: left, tried },
    );
  }
  for (const [key, summary] of summaries) {
    const ofKey = assigned
      .filter((each) => each.key === key)
      .sort((a, b) => compare(a.start, b.start));
    const uncertain = claims.filter(({ blocks }) =>
      blocks.some((block) => block.key === key),
    ).length;
    summaries.set(key, {
      ...summary,
      assigned: ofKey.map(({ claim, ...gap }) => ({ ...gap, request: claim.request })),
      uncertain,
    });
  }
  return { violations, keys: summaries };
}

/** Groups the known spans by key. A key that occurs only in unanswered requests has no spans. */
function knownByKey<R extends SequenceRequest>({
  requests,
  reads = [],
}: SequenceHistory<R>): ReadonlyMap<string, readonly Known<R>[]> {
  const known = new Map<string, Known<R>[]>();
  const spansOf = (key: string): Known<R>[] => {
    const spans = known.get(key) ?? [];
    known.set(key, spans);
    return spans;
  };
  for (const request of requests) {
    const { answer, invokedAt } = request;
    invariant(
      answer === undefined || answer.starts.length === request.blocks.length,
      "an answer has a start for each block",
    );
    request.blocks.forEach(({ key, count }, index) => {
      const spans = spansOf(key);
      const start = answer?.starts[index];
      if (answer === undefined || start === undefined) return;
      spans.push({
        start,
        end: start + BigInt(count),
        invokedAt,
        respondedAt: answer.respondedAt,
        request,
      });
    });
  }
  for (const read of reads) {
    const { key, next, invokedAt, respondedAt } = read;
    spansOf(key).push({ start: next, end: next, invokedAt, respondedAt, read });
  }
  return known;
}

function findViolationsOfKey<R>(
  key: string,
  first: bigint,
  spans: readonly Known<R>[],
): readonly SequenceViolation<R>[] {
  const found: SequenceViolation<R>[] = [];
  for (const { start, request } of spans) {
    if (request !== undefined && start < first) found.push({ type: "below-first", key, request });
  }
  for (const { earlier, later } of overlaps(spans)) {
    if (earlier.request !== undefined && later.request !== undefined) {
      found.push({ type: "overlap", key, earlier: earlier.request, later: later.request });
    }
  }
  let highest: Known<R> | undefined;
  for (const span of [...spans].sort((a, b) => compare(a.start, b.start))) {
    const { request } = highest ?? {};
    const inside = highest !== undefined && highest.start < span.start && span.start < highest.end;
    if (inside && span.read !== undefined && request !== undefined) {
      found.push({ type: "inside-block", key, request, read: span.read });
    }
    if (highest === undefined || span.end > highest.end) highest = span;
  }
  for (const pair of stepsBack(spans)) {
    const earlier = pair.earlier.request ?? pair.earlier.read;
    const later = pair.later.request ?? pair.later.read;
    if (earlier !== undefined && later !== undefined) {
      found.push({ type: "went-back", key, earlier, later });
    }
  }
  return found;
}

function summarize<R>(key: string, first: bigint, spans: readonly Known<R>[]): SequenceSummary<R> {
  const missing: Gap[] = [];
  let next = first;
  for (const { start, end } of [...spans].sort((a, b) => compare(a.start, b.start))) {
    if (start > next) missing.push({ key, start: next, end: start });
    if (end > next) next = end;
  }
  const blocks = spans.filter(({ request }) => request !== undefined);
  const values = blocks.reduce((sum, { start, end }) => sum + end - start, 0n);
  return { first, next, blocks: blocks.length, values, missing, assigned: [], uncertain: 0 };
}

/**
 * Determines which values an unanswered request may have allocated: those above everything that was
 * answered before it was sent, and below everything that was requested after it had ended.
 */
function claimOf<R extends SequenceRequest>(
  request: R,
  boundsOf: (key: string) => Bounds,
): Claim<R> {
  const { invokedAt, endedAt } = request;
  const blocks = request.blocks.map(({ key, count }) => {
    const bounds = boundsOf(key);
    return {
      key,
      count: BigInt(count),
      from: bounds.above(invokedAt),
      to: endedAt === undefined ? undefined : bounds.below(endedAt),
    };
  });
  return { request, blocks, invokedAt, endedAt };
}

interface Bounds {
  /** The highest end of the spans that were answered before `time`. */
  above(time: bigint): bigint;
  /** The lowest start of the spans that were requested after `time`; undefined if there is none. */
  below(time: bigint): bigint | undefined;
}

function createBounds(spans: readonly Span[]): Bounds {
  const answered = [...spans].sort((a, b) => compare(a.respondedAt, b.respondedAt));
  const asked = [...spans].sort((a, b) => compare(b.invokedAt, a.invokedAt));
  const highest: bigint[] = [];
  for (const { end } of answered) highest.push(max(highest.at(-1) ?? 0n, end));
  const lowest: bigint[] = [];
  for (const { start } of asked) lowest.push(min(lowest.at(-1) ?? start, start));
  return {
    above: (time) =>
      highest[countWhile(answered, ({ respondedAt }) => respondedAt < time) - 1] ?? 0n,
    below: (time) => lowest[countWhile(asked, ({ invokedAt }) => invokedAt > time) - 1],
  };
}

/** Counts the leading items that match, by binary search: all matching items must come first. */
function countWhile<T>(items: readonly T[], isIn: (item: T) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const item = items[middle];
    if (item !== undefined && isIn(item)) low = middle + 1;
    else high = middle;
  }
  return low;
}

function max(a: bigint, b: bigint): bigint {
  return a > b ? a : b;
}

function min(a: bigint, b: bigint): bigint {
  return a < b ? a : b;
}

/**
 * Requests take effect one after the other. So there must be one order of all answered requests
 * that agrees with the order of the blocks of every key and with real time. It exists unless these
 * two relations form a cycle, which a topological sort finds.
 */
function findOrderViolations<R extends SequenceRequest>(
  requests: readonly R[],
): readonly SequenceViolation<R>[] {
  const answered = requests.flatMap((request) =>
    request.answer === undefined ? [] : [{ request, ...request.answer }],
  );
  const after = buildOrderGraph(answered);
  const waitsFor = new Array<number>(after.length).fill(0);
  for (const targets of after) {
    for (const target of targets) waitsFor[target] = (waitsFor[target] ?? 0) + 1;
  }
  const ready = waitsFor.flatMap((count, node) => (count === 0 ? [node] : []));
  for (let node = ready.pop(); node !== undefined; node = ready.pop()) {
    for (const target of after[node] ?? []) {
      const left = (waitsFor[target] ?? 0) - 1;
      waitsFor[target] = left;
      if (left === 0) ready.push(target);
    }
  }
  const inCycles = answered
    .filter((_, index) => (waitsFor[index] ?? 0) > 0)
    .map(({ request }) => request);
  return inCycles.length === 0 ? [] : [{ type: "no-one-order", requests: inCycles }];
}

/**
 * Builds the edges of that order. From each answered request, they lead to the request with the
 * next block of each of its keys, and to the requests that were sent after its response. To avoid
 * an edge for every pair of requests, each response is also a separate node (numbered after the
 * requests), which leads to the next response and to the requests sent between the two.
 */
function buildOrderGraph(
  answered: readonly {
    readonly request: SequenceRequest;
    readonly starts: readonly bigint[];
    readonly respondedAt: bigint;
  }[],
) {
  const after: number[][] = Array.from({ length: answered.length * 2 }, () => []);
  const byKey = new Map<string, { readonly start: bigint; readonly node: number }[]>();
  answered.forEach(({ request, starts }, node) => {
    request.blocks.forEach(({ key }, index) => {
      const placed = byKey.get(key) ?? [];
      byKey.set(key, placed);
      placed.push({ start: starts[index] ?? 0n, node });
    });
  });
  for (const placed of byKey.values()) {
    placed.sort((a, b) => compare(a.start, b.start));
    placed.forEach(({ node }, index) => {
      const next = placed[index + 1];
      if (next !== undefined) after[node]?.push(next.node);
    });
  }
  const nodes = answered.map((_, node) => node);
  const at = (node: number): bigint => answered[node]?.respondedAt ?? 0n;
  const asked = (node: number): bigint => answered[node]?.request.invokedAt ?? 0n;
  const instants = nodes.toSorted((a, b) => compare(at(a), at(b)));
  instants.forEach((node, index) => {
    after[node]?.push(answered.length + index);
    if (index + 1 < instants.length) {
      after[answered.length + index]?.push(answered.length + index + 1);
    }
  });
  let next = 0;
  for (const node of nodes.toSorted((a, b) => compare(asked(a), asked(b)))) {
    while (next < instants.length && at(instants[next] ?? 0) < asked(node)) next += 1;
    if (next > 0) after[answered.length + next - 1]?.push(node);
  }
  return after;
}
