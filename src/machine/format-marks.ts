/**
 * A mark in the list of active commands, which records that the members read claims. Without it, a
 * leader of 0.12.0 refuses the first claim while a member is down.
 */
import { COMMAND_CLAIMS_FORMAT } from "../lib/base/member-formats.ts";
import { NAMES_MAX } from "./definition.ts";
import type { Capabilities } from "./entries.ts";

const CLAIMS_MARK = `#format=${COMMAND_CLAIMS_FORMAT}`;

/** Adds the mark, unless the list of commands is full. */
export function addClaimsMark({ version, commands }: Capabilities): Capabilities {
  return { version, commands: [...commands, CLAIMS_MARK].slice(0, NAMES_MAX) };
}
