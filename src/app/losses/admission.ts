/**
 * Applies the guard to the proposals that do not come from rounds: the oracle's requests for
 * numbers, and the entries of hand-written machines.
 */

import { frameCodec, type Part } from "../../envelope/frame.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { ProposalOutcome } from "../../log.ts";
import { commandCodec } from "../../oracle/rules/codec.ts";
import type { LossGuard } from "./guard.ts";
import { OUTDATED } from "./messages.ts";

/**
 * Returns undefined for an entry that a leader may append now. Otherwise, it returns a promise for
 * the entry's refusal, or for undefined once it may be appended.
 * @param handWritten the names of the hand-written machines
 */
export function admitEntry(
  guard: LossGuard,
  handWritten: readonly string[],
  entry: Uint8Array,
): Promise<ProposalOutcome | undefined> | undefined {
  const { pending } = guard;
  if (pending === undefined && !guard.isStopped) return undefined;
  if (!isFromCaller(entry, handWritten)) return undefined;
  return Promise.resolve(pending).then(() => {
    if (guard.pending !== undefined) return { type: "not-applied", reason: "closed" };
    // As with a full disk, this reason tells every client that nothing was allocated.
    return guard.isStopped
      ? { type: "not-applied", reason: "overloaded", detail: OUTDATED.detail }
      : undefined;
  });
}

function isFromCaller(entry: Uint8Array, handWritten: readonly string[]): boolean {
  try {
    return frameCodec
      .decode(entry)
      .some((part) => handWritten.includes(part.channel) || takesNumbers(part));
  } catch (error) {
    // The envelope refuses a malformed entry when it is applied.
    if (error instanceof OracleError) return false;
    throw error;
  }
}

function takesNumbers({ channel, command }: Part): boolean {
  if (channel !== "oracle") return false;
  const { type } = commandCodec.decode(command);
  return type === "sequence" || type === "claim-blocks";
}
