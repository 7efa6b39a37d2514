/**
 * Marks in the list of active commands, which record that every member has reported a format. A
 * later leader then need not wait for a member that is down. Only a leader of 0.11.0 reads the marks
 * for callers and for deletions of missing keys.
 */
import {
  AUDIT_FORMAT,
  COMMAND_CLAIMS_FORMAT,
  DELETES_AND_LOSSES_FORMAT,
} from "../lib/base/member-formats.ts";
import { NAMES_MAX } from "./definition.ts";
import type { Capabilities } from "./entries.ts";

const toMark = (format: number): string => `#format=${format}`;
const MARKS = [AUDIT_FORMAT, DELETES_AND_LOSSES_FORMAT].map(toMark);
const CLAIMS_MARK = toMark(COMMAND_CLAIMS_FORMAT);

/** Adds the marks, unless the list of commands is full. */
export function addFormatMarks(
  { version, commands }: Capabilities,
  readsClaims: boolean,
): Capabilities {
  const marks = readsClaims ? [...MARKS, CLAIMS_MARK] : MARKS;
  return { version, commands: [...commands, ...marks].slice(0, NAMES_MAX) };
}

export function hasClaimsMark({ commands }: Capabilities): boolean {
  return commands.includes(CLAIMS_MARK);
}
