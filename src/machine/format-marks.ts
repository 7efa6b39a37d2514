/**
 * A leader of 0.11.0 records callers and deletions of missing keys only if it has heard from every
 * member, or finds these marks in the list of active commands. This release does not read them.
 */
import { AUDIT_FORMAT, DELETES_AND_LOSSES_FORMAT } from "../lib/base/member-formats.ts";
import { NAMES_MAX } from "./definition.ts";
import type { Capabilities } from "./entries.ts";

const MARKS = [AUDIT_FORMAT, DELETES_AND_LOSSES_FORMAT].map((format) => `#format=${format}`);

/** Adds the marks, unless the list of commands is full. */
export function addFormatMarks({ version, commands }: Capabilities): Capabilities {
  return { version, commands: [...commands, ...MARKS].slice(0, NAMES_MAX) };
}
