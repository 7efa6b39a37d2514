/**
 * Sequence numbers in a compound entry: the application puts `takeBlocks` before its own part, and
 * reads the numbers in its `check` and `apply`.
 */

import { OracleError } from "../base/errors.ts";
import { warnOfUndefinedClaim, warnOfUnknownOptions } from "../unknown-options.ts";
import type { BlockRequest } from "./rules/blocks.ts";
import type { ClaimAnswer, ClaimRefusal, ClaimRequest } from "./rules/claims/commands.ts";
import { commandCodec, outcomeCodec } from "./rules/codec.ts";
import type { OracleOutcome } from "./rules/command.ts";
import type { Refusal } from "./rules/refusal.ts";

/** A block for `takeBlocks`. */
export interface TakenBlock extends BlockRequest {
  /**
   * What the block is for, such as an order's id: 1 to 256 bytes. It takes one block of a sequence,
   * whether by an entry or by `getSeq`. A further entry with it is refused as a whole.
   */
  readonly claim?: string | undefined;
  /**
   * A time at which nobody had used this claim yet, such as the order's date. Needed where servers
   * forget old claims.
   */
  readonly since?: Date | number | undefined;
}

/**
 * Encodes the command that takes these blocks, all or none, for the oracle's part of a compound
 * entry. Keys must be distinct. The oracle's part cannot be the last one.
 *
 * With claims, the entry can be proposed again after any outcome: it takes effect once. A further
 * copy is refused, and `blockStarts` returns the first one's blocks from the result. A new cluster
 * accepts claims as soon as its server serves. One that was upgraded, or created with sessions
 * turned off, refuses the first such entries with the reason `claims-off`, and then turns claims
 * on: propose them again.
 * @throws OracleError TSO_INVALID_ARGUMENT where a key, a count or a claim cannot be encoded, or
 * only some of the blocks have a claim; the oracle itself refuses everything else that is invalid
 */
export function takeBlocks(...blocks: readonly TakenBlock[]): Uint8Array {
  for (const block of blocks) {
    warnOfUnknownOptions("takeBlocks", block, { key: true, count: true, claim: true, since: true });
    warnOfUndefinedClaim("takeBlocks", block);
  }
  try {
    return commandCodec.encode(
      blocks.some(({ claim, since }) => claim !== undefined || since !== undefined)
        ? { type: "claim-blocks", requests: blocks.map(claimRequest) }
        : { type: "sequence", groups: [blocks] },
    );
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    throw new OracleError("TSO_INVALID_ARGUMENT", `takeBlocks({ key, count }): ${error.detail}`, {
      cause: error,
    });
  }
}

function claimRequest({ key, count, claim, since }: TakenBlock): ClaimRequest {
  if (claim === undefined)
    throw new OracleError("TSO_INVALID_ARGUMENT", "either all blocks have a claim, or none");
  return {
    type: "claim",
    blocks: [{ key, count }],
    name: claim,
    ...(since !== undefined && { sinceMs: Number(since) }),
  };
}

/**
 * The first value of each block, from the result of `takeBlocks`: `at.earlier[0]` where it was the
 * first part. Where an entry was refused because its claims have their blocks already, it returns
 * those. Returns an empty list for any other bytes. It never throws: a caller may have proposed
 * anything, and a state machine that throws stops every node.
 */
export function blockStarts(result: Uint8Array | undefined): readonly bigint[] {
  const outcome = result && decodeOutcome(result);
  if (outcome?.type === "claimed") return claimedStarts(outcome.answers);
  const group = outcome?.type === "sequence" ? outcome.groups[0] : undefined;
  return group?.type === "granted" ? group.starts : [];
}

/** Where only some claims had their blocks, the entry was refused, and the others got none. */
function claimedStarts(answers: readonly ClaimAnswer[]): readonly bigint[] {
  const granted = answers.filter((answer) => answer.type === "granted");
  const repeated = granted.filter(({ isRepeated }) => isRepeated).length;
  const isWhole = granted.length === answers.length && [0, answers.length].includes(repeated);
  return isWhole ? granted.flatMap(({ starts }) => starts) : [];
}

/**
 * The result of a `takeBlocks` command whose blocks begin with these values, to test a state
 * machine without an oracle.
 */
export function grantedBlocks(...starts: readonly bigint[]): Uint8Array {
  return outcomeCodec.encode({ type: "sequence", groups: [{ type: "granted", starts }] });
}

/**
 * Explains a refusal by the oracle's part of a compound entry, for people.
 * @throws OracleError TSO_WRONG_FORMAT for a result that no oracle returned: check the outcome's
 * `channel` first
 */
export function describeRefusal(result: Uint8Array): string {
  const outcome = outcomeCodec.decode(result);
  const refusal = refusalIn(outcome);
  if (refusal === undefined) return outcome.type;
  const { reason, ...details } = refusal;
  const shown = Object.entries(details).map(([name, value]) => `${name} ${value}`);
  return shown.length === 0 ? reason : `${reason} (${shown.join(", ")})`;
}

function refusalIn(
  outcome: OracleOutcome,
): Refusal | ClaimRefusal | { readonly reason: "claim-known"; readonly first: bigint } | undefined {
  if (outcome.type === "refused") return outcome.refusal;
  const answers =
    outcome.type === "sequence"
      ? outcome.groups
      : outcome.type === "claimed"
        ? outcome.answers
        : [];
  for (const answer of answers) if (answer.type !== "granted") return answer.refusal;
  for (const answer of answers)
    if (answer.type === "granted" && "isRepeated" in answer && answer.isRepeated)
      return { reason: "claim-known", first: answer.starts[0] ?? 0n };
  return undefined;
}

/** Returns `undefined` for the result of another state machine. */
function decodeOutcome(result: Uint8Array): OracleOutcome | undefined {
  try {
    return outcomeCodec.decode(result);
  } catch (error) {
    if (error instanceof OracleError) return undefined;
    throw error;
  }
}
