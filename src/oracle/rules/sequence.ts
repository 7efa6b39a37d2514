import { encodeUtf8 } from "../../lib/base/encoding/bytes.ts";
import { U64_MAX } from "../../lib/base/encoding/u64.ts";
import type { GroupOutcome, SequenceGroup } from "./blocks.ts";
import type { OracleLimits } from "./limits.ts";
import type { Refusal } from "./refusal.ts";
import type { OracleDraft } from "./state.ts";

/** Grants the blocks of one caller atomically. A refusal changes nothing. */
export function grantGroup(
  draft: OracleDraft,
  limits: OracleLimits,
  group: SequenceGroup,
): GroupOutcome {
  const refusal = validateGroup(limits, group);
  return refusal === undefined
    ? grantValidGroup(draft, limits, group)
    : { type: "refused", refusal };
}

/** Like `grantGroup`, for a group that has already passed `validateGroup`. */
export function grantValidGroup(
  draft: OracleDraft,
  limits: OracleLimits,
  group: SequenceGroup,
): GroupOutcome {
  const refusal = validateState(draft, limits, group);
  if (refusal !== undefined) return { type: "refused", refusal };
  const starts = group.map(({ key, count }) => {
    const { first, next } = draft.sequence(key) ?? { first: 0n, next: 0n };
    draft.change({ type: "sequence", key, first, next: next + BigInt(count) });
    return next;
  });
  return { type: "granted", starts };
}

/**
 * Whether `key` is a valid sequence key: a well-formed string of 1 to `maxKeyBytes` UTF-8 bytes.
 * Lone surrogates are rejected, because they all encode to the same bytes.
 */
export function isSequenceKey(key: string, limits: OracleLimits): boolean {
  return (
    key.length > 0 &&
    key.length <= limits.maxKeyBytes &&
    key.isWellFormed() &&
    fitsUtf8(key, limits.maxKeyBytes)
  );
}

/**
 * Encodes the string only if it may be too long, because encoding costs more than all other key
 * checks. A UTF-16 unit needs at most 3 bytes.
 */
function fitsUtf8(text: string, maxBytes: number): boolean {
  return text.length * 3 <= maxBytes || encodeUtf8(text).length <= maxBytes;
}

/**
 * Sets the first value of a sequence. It may be set again until the sequence has granted a value.
 */
export function initSequence(
  draft: OracleDraft,
  limits: OracleLimits,
  { key, first }: { key: string; first: bigint },
): Refusal | undefined {
  if (!isSequenceKey(key, limits)) return { reason: "invalid-key" };
  const sequence = draft.sequence(key);
  if (sequence !== undefined && sequence.next !== sequence.first) {
    return { reason: "already-granted", key, first: sequence.first, next: sequence.next };
  }
  if (sequence === undefined && draft.sequenceCount >= limits.maxKeys) {
    return { reason: "key-limit", limit: limits.maxKeys };
  }
  if (first > U64_MAX) return { reason: "sequence-overflow", key, next: first };
  draft.change({ type: "sequence", key, first, next: first });
  return undefined;
}

/**
 * Runs the checks that need no state. A server runs them before it proposes a command, and the
 * state machine runs them again.
 */
export function validateGroup(limits: OracleLimits, group: SequenceGroup): Refusal | undefined {
  if (group.length === 0) return { reason: "empty-group" };
  if (group.length > limits.maxBatchKeys) {
    return { reason: "too-many-keys", count: group.length, max: limits.maxBatchKeys };
  }
  const duplicate = duplicateOf(group);
  if (duplicate !== undefined) {
    // A refusal never includes an oversized key, because its length is unbounded.
    return fitsUtf8(duplicate, limits.maxKeyBytes)
      ? { reason: "duplicate-key", key: duplicate }
      : { reason: "invalid-key" };
  }
  for (const { key, count } of group) {
    if (!Number.isInteger(count) || count < 1 || count > limits.maxCount) {
      return { reason: "invalid-count", count, max: limits.maxCount };
    }
    if (!isSequenceKey(key, limits)) return { reason: "invalid-key" };
  }
  return undefined;
}

function duplicateOf(group: SequenceGroup): string | undefined {
  if (group.length < 2) return undefined;
  const keys = new Set<string>();
  for (const { key } of group) if (keys.size === keys.add(key).size) return key;
  return undefined;
}

function validateState(
  draft: OracleDraft,
  limits: OracleLimits,
  group: SequenceGroup,
): Refusal | undefined {
  let created = 0;
  for (const { key, count } of group) {
    const sequence = draft.sequence(key);
    if (sequence === undefined) {
      created += 1;
    } else if (sequence.next + BigInt(count) > U64_MAX) {
      return { reason: "sequence-overflow", key, next: sequence.next };
    }
  }
  return draft.sequenceCount + created > limits.maxKeys
    ? { reason: "key-limit", limit: limits.maxKeys }
    : undefined;
}
