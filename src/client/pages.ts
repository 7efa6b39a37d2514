/** Paginated lists. Each page is requested only after the previous one is consumed. */
import type { Claim, Lease, Sequence } from "../lib/gen/tsoracle/node/v1/node.ts";
import type { Messages } from "./connection/transport.ts";

/** The number of items per request, which is the servers' maximum. */
const PAGE = 1_000;

/** Requests one page from the leader. */
export type ReadPage = <M extends "listSeqs" | "listClaims" | "listLeases">(
  method: M,
  request: Messages[M]["request"],
) => Promise<Messages[M]["response"]>;

interface PageRange {
  /** Lists only the items after the one with this key or name. */
  readonly after?: string | undefined;
  readonly limit?: number | undefined;
}

/** Lists the sequences in key order. */
export function sequencePages(
  read: ReadPage,
  range: PageRange = {},
): AsyncIterable<readonly Sequence[]> {
  return readPages(range, async (page) => {
    const { sequences, nextPageToken } = await read("listSeqs", page);
    return { items: sequences, nextPageToken };
  });
}

/** Lists the claims of a sequence in name order, or only the claim that received `number`. */
export function claimPages(
  read: ReadPage,
  { key, number, ...range }: PageRange & { key: string; number?: bigint | undefined },
): AsyncIterable<readonly Claim[]> {
  return readPages(range, async (page) => {
    const { claims, nextPageToken } = await read("listClaims", { key, number, ...page });
    return { items: claims, nextPageToken };
  });
}

/** Lists the unexpired leases in ID order. */
export function leasePages(read: ReadPage): AsyncIterable<readonly Lease[]> {
  return readPages({}, async (page) => {
    const { leases, nextPageToken } = await read("listLeases", page);
    return { items: leases, nextPageToken };
  });
}

async function* readPages<T>(
  { after = "", limit = Number.POSITIVE_INFINITY }: PageRange,
  read: (page: {
    readonly pageSize: number;
    readonly pageToken: string;
  }) => Promise<{ readonly items: readonly T[]; readonly nextPageToken: string }>,
): AsyncIterable<readonly T[]> {
  let pageToken = after;
  for (let left = limit; left > 0;) {
    const { items, nextPageToken } = await read({ pageSize: Math.min(left, PAGE), pageToken });
    yield items;
    left -= items.length;
    pageToken = nextPageToken;
    if (pageToken === "") return;
  }
}
