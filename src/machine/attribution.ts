/** Who made a change and why, as rounds and feeds store it. */
import { optional, record, text, whole } from "../lib/base/encoding/shape.ts";

/** A position in a feed, and the hash of the history up to it. */
export interface Cursor {
  readonly position: number;
  readonly hash: number;
}

export interface Attribution {
  /** The authenticated caller. */
  readonly user?: string | undefined;
  /** The reason that the caller gave for a revert or a correction. */
  readonly reason?: string | undefined;
  /** The change that a revert undoes. */
  readonly reverts?: Cursor | undefined;
}

export const cursorShape = record<Cursor>({ position: whole(), hash: whole(2 ** 32 - 1) });

export const attributionFields = {
  user: optional(text),
  reason: optional(text),
  reverts: optional(cursorShape),
};

export function isAttributed({ user, reason, reverts }: Attribution): boolean {
  return user !== undefined || reason !== undefined || reverts !== undefined;
}
