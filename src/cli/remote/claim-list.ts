import type { Claim } from "../../gen/tsoracle/node/v1/node.ts";
import type { LeaderCalls } from "./leader-calls.ts";
import { NODE_METHODS } from "./node-caller.ts";

/** Claims in one request: the server's maximum. */
const PAGE = 1_000;

interface ClaimQuery {
  readonly key: string;
  /** Lists only the claim that has this value. */
  readonly number?: bigint | undefined;
  /** Lists only the claims after this one. */
  readonly after?: string;
}

/** Lists the claims of a sequence in the order of their names. */
export async function* listClaims(
  calls: LeaderCalls,
  { key, number, after = "" }: ClaimQuery,
): AsyncIterable<readonly Claim[]> {
  let pageToken = after;
  do {
    const request = { key, number, pageSize: PAGE, pageToken };
    const { claims, nextPageToken } = await calls.value(NODE_METHODS.listClaims, request);
    yield claims;
    pageToken = nextPageToken;
  } while (pageToken !== "");
}
