import { U64_MAX } from "../../../base/encoding/u64.ts";
import type { OracleLimits } from "../limits.ts";
import { validateGroup } from "../sequence.ts";
import type { OracleDraft } from "../state.ts";
import { UNDATED } from "./dates.ts";
import { NAME_MAX } from "./names.ts";
import { refusalOfNew } from "./rules.ts";
import type { ClaimSettings } from "./state.ts";
import { AllGranted, AllTaken, type ClaimsTogether } from "./together.ts";

/**
 * Answers claims that came together as `grantClaim` would answer one after the other, but several
 * times as fast. Returns `undefined`, and does nothing, where it is not certain that all of them
 * are new and can be granted.
 */
export function grantAll(
  draft: OracleDraft,
  limits: OracleLimits,
  claims: ClaimsTogether,
): AllGranted | undefined {
  const { blocks, length } = claims;
  const [block] = blocks;
  if (block === undefined || blocks.length > 1) return undefined;
  const { key, count } = block;
  const sequence = draft.sequence(key);
  const { settings } = draft.claims;
  if (
    sequence === undefined ||
    settings === undefined ||
    !areUsable(draft, settings, claims) ||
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

/** Where the rules accept the earliest and the latest date, they accept those between. */
function areUsable(draft: OracleDraft, settings: ClaimSettings, claims: ClaimsTogether): boolean {
  const { dates, length } = claims;
  const accepts = (sinceMs: number | undefined): boolean =>
    refusalOfNew(draft, settings, length, sinceMs) === undefined;
  if (dates === undefined) return accepts(undefined);
  let [earliest, latest] = [Number.POSITIVE_INFINITY, UNDATED];
  let isOneUndated = false;
  for (let index = 0; index < length; index++) {
    const date = dates[index] as number;
    if (date === UNDATED) isOneUndated = true;
    else earliest = Math.min(earliest, date);
    latest = Math.max(latest, date);
  }
  if (isOneUndated && !accepts(undefined)) return false;
  return latest === UNDATED || (accepts(earliest) && accepts(latest));
}

function areValid(claims: ClaimsTogether): boolean {
  for (let index = 0; index < claims.length; index++) {
    const length = claims.lengthOf(index);
    if (length < 1 || length > NAME_MAX) return false;
  }
  return true;
}
