/**
 * The format that records who made a change and why, and that trims a feed by age.
 *
 * A leader that has just started knows nothing about a member that is down. The list of active
 * commands therefore has a mark once every member has reported the format. The mark itself prevents
 * no rollback, because an older leader merely drops it.
 */
import { NAMES_MAX } from "./definition.ts";
import type { Capabilities } from "./entries.ts";

export const AUDIT_FORMAT = 9;
const MARK = `#format=${AUDIT_FORMAT}`;

export function hasAuditMark({ commands }: Capabilities): boolean {
  return commands.includes(MARK);
}

/** Adds the mark, unless the list of commands is full. */
export function addAuditMark({ version, commands }: Capabilities): Capabilities {
  return { version, commands: [...commands, MARK].slice(0, NAMES_MAX) };
}
