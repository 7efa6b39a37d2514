import { U64_MAX } from "../../base/u64.ts";
import { AllGranted, AllTaken, type AsciiClaims, NAME_MAX } from "./ascii-claims.ts";
import type { OracleLimits } from "./limits.ts";
import { validateGroup } from "./sequence.ts";
import type { OracleDraft } from "./state.ts";

/**
 * Answers claims that came together as `grantClaim` would answer one after the other, but several
 * times as fast. Returns `undefined`, and does nothing, where it is not certain that all of them
 * are new and can be granted.
 */
export function grantAll(
  draft: OracleDraft,
  limits: OracleLimits,
  claims: AsciiClaims,
): AllGranted | undefined {
  const { blocks, length } = claims;
  const [block] = blocks;
  if (block === undefined || blocks.length > 1) return undefined;
  const { key, count } = block;
  const sequence = draft.sequence(key);
  const { settings, forgottenMs, count: kept } = draft.claims;
  if (
    sequence === undefined ||
    settings === undefined ||
    settings.retentionMs > 0 ||
    forgottenMs > 0 ||
    kept + length > settings.maxClaims ||
    sequence.next + BigInt(length * count) > U64_MAX ||
    validateGroup(limits, blocks) !== undefined ||
    !areValid(claims) ||
    !draft.claims.areNew(key, claims)
  )
    return undefined;

  const { first, next } = sequence;
  const granted = new AllGranted(next, count, length);
  draft.change({ type: "sequence", key, first, next: next + BigInt(length * count) });
  draft.takeAll(new AllTaken(key, claims, granted, draft.clock));
  return granted;
}

function areValid(claims: AsciiClaims): boolean {
  for (let index = 0; index < claims.length; index++) {
    const length = claims.lengthOf(index);
    if (length < 1 || length > NAME_MAX) return false;
  }
  return true;
}
