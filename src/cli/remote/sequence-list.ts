import type { Sequence } from "../../gen/tsoracle/node/v1/node.ts";
import type { LeaderCalls } from "./leader-calls.ts";
import { NODE_METHODS } from "./node-caller.ts";

/** Sequences in one request: the server's maximum. */
const PAGE = 1_000;

export interface ListOptions {
  /** Lists only the keys after this one. */
  readonly after?: string | undefined;
  readonly limit?: number | undefined;
}

/** Lists the sequences in the order of their keys. Asks for a page when the one before was used. */
export async function* listSequences(
  calls: LeaderCalls,
  { after = "", limit = Number.POSITIVE_INFINITY }: ListOptions = {},
): AsyncIterable<readonly Sequence[]> {
  let pageToken = after;
  for (let left = limit; left > 0; ) {
    const request = { pageSize: Math.min(left, PAGE), pageToken };
    const { sequences, nextPageToken } = await calls.value(NODE_METHODS.listSeqs, request);
    yield sequences;
    left -= sequences.length;
    pageToken = nextPageToken;
    if (pageToken === "") return;
  }
}
