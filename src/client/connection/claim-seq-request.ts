/**
 * Requests of `ClaimSeq`. The usual ones are not encoded by the generated code, but to the same
 * bytes: a call may have a thousand.
 */
import { type ClaimedBlocks, ClaimSeqRequest } from "../../gen/tsoracle/node/v1/node.ts";
import { encodeInSession } from "./requests-in-session.ts";
import { type AskedBlocks, encodeClaims } from "./requests-with-claims.ts";

export interface ClaimSeqCall {
  readonly requests: readonly AskedBlocks[];
}

/**
 * Bounds on one call, which is one entry of a log: a server takes no more requests, and a log no
 * larger entry. `units`: UTF-16 units of keys and claims, of at most 3 bytes each.
 */
const CALL_MAX = { requests: 1_024, blocks: 8_192, units: 262_144 };

/** Divides those that wait together into as few calls as possible, in order. */
export function inCalls<T extends AskedBlocks>(waiting: readonly T[]): readonly (readonly T[])[] {
  const calls: (readonly T[])[] = [];
  let [from, blocks, units] = [0, 0, 0];
  for (let at = 0; at < waiting.length; at++) {
    const request = waiting[at] as T;
    let { length } = request.claim;
    for (const { key } of request.blocks) length += key.length;
    blocks += request.blocks.length;
    units += length;
    const fits =
      at - from < CALL_MAX.requests && blocks <= CALL_MAX.blocks && units <= CALL_MAX.units;
    if (at > from && !fits) {
      calls.push(waiting.slice(from, at));
      [from, blocks, units] = [at, request.blocks.length, length];
    }
  }
  calls.push(waiting.slice(from));
  return calls;
}

export function encodeClaimSeq({ requests }: ClaimSeqCall): Uint8Array {
  const areInSession = requests.every(isInSession);
  return (
    (areInSession ? encodeInSession(requests) : encodeClaims(requests)) ??
    ClaimSeqRequest.encode({ requests: requests.map(messageOf) }).finish()
  );
}

function isInSession({ claim, sinceMs }: AskedBlocks): boolean {
  return claim === "" && sinceMs === undefined;
}

function messageOf({ blocks, claim, sinceMs, session }: AskedBlocks): ClaimedBlocks {
  return {
    blocks: [...blocks],
    claim,
    sinceMs: sinceMs === undefined ? undefined : BigInt(sinceMs),
    session: session && {
      id: BigInt(session.id),
      serial: BigInt(session.serial),
      done: BigInt(session.done),
    },
  };
}
