/** Claims in the form in which a server decodes the usual ones, and back. */
import { encodeUtf8 } from "../../../src/base/encoding/bytes.ts";
import { viewOf } from "../../../src/base/encoding/octets.ts";
import type { SequenceGroup } from "../../../src/oracle/rules/blocks.ts";
import { Names } from "../../../src/oracle/rules/claims/names.ts";
import { type Asked, ClaimsTogether, eachOf } from "../../../src/oracle/rules/claims/together.ts";
import type { Received } from "../../../src/server/rpc/request.ts";

export function claimsTogether(
  blocks: SequenceGroup,
  claims: readonly string[],
  dates?: readonly number[],
): ClaimsTogether {
  // as a part of something larger
  const octets = encodeUtf8(`-${claims.map((claim) => `(${claim})`).join("")}`).subarray(1);
  const names = new Names(claims.length);
  let from = 1;
  for (const [index, claim] of claims.entries()) {
    const end = from + encodeUtf8(claim).length;
    if (!names.set(index, viewOf(octets), from, end)) throw new Error(`${claim} is no text`);
    from = end + 2;
  }
  return new ClaimsTogether(blocks, octets, names, dates);
}

/** As the generated code decodes them. */
export function inMessages(received: Received<unknown>): Received<unknown> {
  if (received.type === "malformed") return received;
  const { asked } = received.request as { readonly asked?: Asked };
  if (asked === undefined) return received;
  const messages = eachOf(asked).map(({ blocks, ...own }) => ({
    blocks,
    claim: own.type === "claim" ? own.name : "",
    sinceMs: own.type === "claim" && own.sinceMs !== undefined ? BigInt(own.sinceMs) : undefined,
    session:
      own.type === "session"
        ? { id: BigInt(own.id), serial: BigInt(own.serial), done: BigInt(own.done) }
        : undefined,
  }));
  return { type: "read", request: { requests: messages } };
}
