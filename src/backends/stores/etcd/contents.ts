/** Reads the oracle's keys as they were at one revision. */

import { compare } from "../../../lib/base/compare.ts";
import type { KeyValue } from "../../../lib/gen/etcdserverpb/rpc.ts";
import type { OracleChange } from "../../../oracle/rules/state.ts";
import { DamagedValue } from "../shared/checksums.ts";
import type { Head } from "../shared/head.ts";
import { endOf, type Keys } from "./keys.ts";
import type { EtcdMembers } from "./members.ts";
import { rangeRequest } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** The maximum number of keys per response. */
const PAGE_KEYS = 2_000n;
/** Concurrent pages share the link, so a slow link delays all of them. */
const PAGE_MS = { timeoutMs: 60_000, attemptMs: 5_000, retryMs: 15_000 };
const FIND_MS = { timeoutMs: 5_000, retryMs: 2_000 };
/** The number of ranges that are read concurrently. */
const RANGES_MAX = 8;

interface Part {
  readonly prefix: Buffer;
  readonly revision: bigint;
  /** Called after each response. */
  readonly onProgress?: (() => void) | undefined;
}

interface ReadOptions extends Pick<Part, "onProgress"> {
  /** Receives each damaged item, which is then skipped. Without it, the read fails. */
  readonly onDamaged?: ((found: KeyValue) => void) | undefined;
}

/**
 * Yields all keys under `prefix` in pages, in key order. The contents of a revision are immutable,
 * so any member may serve the read.
 */
export async function* readPages(
  members: EtcdMembers,
  { cuts }: Keys,
  { prefix, revision, onProgress }: Part,
): AsyncGenerator<readonly KeyValue[], void, void> {
  /** Returns one page, and the start of the next one if there are more keys. */
  const readPage = async (key: Buffer, rangeEnd: Buffer) => {
    const request = rangeRequest(key, { rangeEnd, limit: PAGE_KEYS, revision, serializable: true });
    const { kvs, more } = await members.callWithRetry(METHODS.range, request, PAGE_MS);
    onProgress?.();
    const last = more ? kvs.at(-1) : undefined;
    return { kvs, next: last && Buffer.concat([last.key, Buffer.of(0)]) };
  };
  const readRange = async (key: Buffer, rangeEnd: Buffer): Promise<(readonly KeyValue[])[]> => {
    const { kvs, next } = await readPage(key, rangeEnd);
    return next === undefined ? [kvs] : [kvs, ...(await readRange(next, rangeEnd))];
  };
  const end = endOf(prefix);
  const { kvs, next } = await readPage(prefix, end);
  yield kvs;
  if (next === undefined) return;
  // etcd scans a whole range for each page. The folders are about equally full, so the rest is cut
  // into ranges of slightly fewer folders than the first page has covered.
  const between = (from: Buffer, to: Buffer): readonly Buffer[] =>
    cuts.filter((cut) => cut.compare(from) > 0 && cut.compare(to) < 0);
  const folders = Math.max(1, Math.floor(0.8 * between(prefix, next).length));
  const starts = [next, ...between(next, end).filter((_, at) => (at + 1) % folders === 0)];
  for (let first = 0; first < starts.length; first += RANGES_MAX) {
    const ranges = starts
      .slice(first, first + RANGES_MAX)
      .map((start, at) => readRange(start, starts[first + at + 1] ?? end));
    yield* (await Promise.all(ranges)).flat();
  }
}

/** Reads the entire state, as a list of changes, at the revision at which `head` was written. */
export async function readState(
  members: EtcdMembers,
  keys: Keys,
  { head, revision }: { readonly head: Head; readonly revision: bigint },
  { onProgress, onDamaged }: ReadOptions = {},
): Promise<readonly OracleChange[]> {
  onProgress?.();
  const { sequences, leases, claims, sessions } = keys;
  const items = [sequences, leases, claims, sessions].map((prefix) =>
    readItems(members, keys, { prefix, revision, onProgress, onDamaged }),
  );
  return [head.changes, ...(await Promise.all(items))].flat();
}

/** Whether any sequence, lease, claim or session is stored. */
export async function hasItems(members: EtcdMembers, keys: Keys): Promise<boolean> {
  const answers = await Promise.all(
    [keys.sequences, keys.leases, keys.claims, keys.sessions].map((prefix) => {
      const request = rangeRequest(prefix, { rangeEnd: endOf(prefix), limit: 1n, keysOnly: true });
      return members.callWithRetry(METHODS.range, request, FIND_MS);
    }),
  );
  return answers.some(({ kvs }) => kvs.length > 0);
}

/** Reads the items under one prefix and returns them in creation order. */
async function readItems(
  members: EtcdMembers,
  keys: Keys,
  part: Part & ReadOptions,
): Promise<readonly OracleChange[]> {
  const found: { readonly made: bigint; readonly change: OracleChange }[] = [];
  for await (const page of readPages(members, keys, part)) {
    for (const each of page) {
      try {
        found.push({ made: each.createRevision, change: keys.itemIn(each) });
      } catch (error) {
        if (!(error instanceof DamagedValue) || part.onDamaged === undefined) throw error;
        part.onDamaged(each);
      }
    }
  }
  found.sort((a, b) => compare(a.made, b.made));
  return found.map(({ change }) => change);
}
