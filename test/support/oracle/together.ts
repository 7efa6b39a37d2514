/** Claims in the form in which a server decodes the usual ones, and back. */
import { encodeUtf8 } from "../../../src/base/bytes.ts";
import { hashOfAscii } from "../../../src/base/hash.ts";
import { viewOf } from "../../../src/base/octets.ts";
import type { SequenceGroup } from "../../../src/oracle/rules/blocks.ts";
import {
  type Asked,
  ClaimsTogether,
  eachOf,
  type Names,
} from "../../../src/oracle/rules/together.ts";
import type { Received } from "../../../src/server/request.ts";

/** `claims` must be ASCII. */
export function claimsTogether(
  blocks: SequenceGroup,
  claims: readonly string[],
  dates?: readonly number[],
): ClaimsTogether {
  const names: Names = { from: [], end: [], hashes: [] };
  let text = "";
  for (const claim of claims) {
    names.from.push(text.length + 1);
    names.end.push(text.length + 1 + claim.length);
    text += `(${claim})`;
  }
  const octets = encodeUtf8(`-${text}`).subarray(1); // as a part of something larger
  for (const [index, from] of names.from.entries())
    names.hashes.push(hashOfAscii(viewOf(octets), from, names.end[index] ?? 0) ?? Number.NaN);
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
