/** Reads the oracle's keys as they were at one revision. */
import type { KeyValue } from "../../gen/etcdserverpb/rpc.ts";
import type { OracleChange } from "../../oracle/rules/state.ts";
import type { Head } from "../shared/head.ts";
import { endOf, type Keys } from "./keys.ts";
import type { Members } from "./members.ts";
import { rangeRequest } from "./transactions.ts";
import { METHODS } from "./wire.ts";

/** The maximum number of keys per response. */
const PAGE_KEYS = 2_000n;
const PAGE_MS = { all: 10_000, attempt: 2_000 };

interface Part {
  readonly prefix: Buffer;
  readonly revision: bigint;
}

/**
 * Yields all keys under `prefix` in pages, in key order. The contents of a revision are immutable,
 * so any member may serve the read.
 */
export async function* readPages(
  members: Members,
  { cuts }: Keys,
  { prefix, revision }: Part,
): AsyncGenerator<readonly KeyValue[], void, void> {
  const end = endOf(prefix);
  let rangeEnd = end;
  for (let key = prefix; ; ) {
    const { kvs, more } = await members.callWithRetry(
      METHODS.range,
      rangeRequest(key, { rangeEnd, limit: PAGE_KEYS, revision, serializable: true }),
      { timeoutMs: PAGE_MS.all, attemptMs: PAGE_MS.attempt },
    );
    yield kvs;
    const last = kvs.at(-1);
    if (more && last !== undefined) key = Buffer.concat([last.key, Buffer.of(0)]);
    else if (rangeEnd.equals(end)) return;
    else key = rangeEnd;
    const next = cuts.find((cut) => Buffer.compare(cut, key) > 0);
    rangeEnd = next === undefined || Buffer.compare(next, end) > 0 ? end : next;
  }
}

/** Reads the entire state, as a list of changes, at the revision at which `head` was written. */
export async function readState(
  members: Members,
  keys: Keys,
  { head, revision }: { readonly head: Head; readonly revision: bigint },
): Promise<readonly OracleChange[]> {
  const { sequences, leases, claims, sessions } = keys;
  const items = [sequences, leases, claims, sessions].map((prefix) =>
    readItems(members, keys, { prefix, revision }),
  );
  return [head.changes, ...(await Promise.all(items))].flat();
}

/** Reads the items under one prefix and returns them in creation order. */
async function readItems(
  members: Members,
  keys: Keys,
  part: Part,
): Promise<readonly OracleChange[]> {
  const found: { readonly made: bigint; readonly change: OracleChange }[] = [];
  for await (const page of readPages(members, keys, part))
    for (const each of page) found.push({ made: each.createRevision, change: keys.itemIn(each) });
  found.sort((a, b) => (a.made < b.made ? -1 : a.made > b.made ? 1 : 0));
  return found.map(({ change }) => change);
}
