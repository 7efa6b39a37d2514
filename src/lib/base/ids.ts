import { invariant } from "./invariant.ts";

declare const brand: unique symbol;
export type Brand<T, Name extends string> = T & { readonly [brand]: Name };

/** The ID of a cluster member: a small integer that is never reused. */
export type NodeId = Brand<number, "NodeId">;

/**
 * The highest ID of a founding member. It is one less than the highest possible ID, because
 * `nextNodeId` must be above it (rule I7.5).
 */
export const FOUNDER_ID_MAX = 0xffff_fffe;

/**
 * A position in the log. The first slot is 1; 0 means "before the log".
 * @category Extension points
 */
export type Slot = Brand<number, "Slot">;

/**
 * Converts a non-negative safe integer to a slot.
 * @throws InvariantViolation for any other value.
 */
export function slot(value: number): Slot {
  invariant(Number.isSafeInteger(value) && value >= 0, "a slot is a non-negative safe integer", {
    value,
  });
  return value as Slot;
}

export function minSlot(a: Slot, b: Slot): Slot {
  return a < b ? a : b;
}

export function maxSlot(a: Slot, b: Slot): Slot {
  return a > b ? a : b;
}
