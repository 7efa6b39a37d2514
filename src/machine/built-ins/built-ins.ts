/**
 * The library's own commands. They travel the path of an ordinary call, but need no activation. No
 * name of a user's command can contain `#`.
 */

import { SESSION_COMMAND } from "../sessions/client-draft.ts";
import type { Scope } from "../tables/scope.ts";
import type { Transaction } from "../types.ts";
import { CURSOR_COMMAND, runCursorCommand } from "./cursors.ts";
import { CORRECT_COMMAND, REVERT_COMMAND, type RepairContext, runRepairCommand } from "./repair.ts";

export interface BuiltIn {
  /** Whether the command's writes are left out of the feed and of the memory limit. */
  readonly isBookkeeping: boolean;
  run(scope: Scope, input: Uint8Array, tx: Transaction, context: RepairContext): unknown;
}

export const BUILT_INS: ReadonlyMap<string, BuiltIn> = new Map<string, BuiltIn>([
  [CURSOR_COMMAND, { isBookkeeping: true, run: runCursorCommand }],
  [REVERT_COMMAND, { isBookkeeping: false, run: runRepairCommand }],
  [CORRECT_COMMAND, { isBookkeeping: false, run: runRepairCommand }],
]);

/**
 * Whether a command belongs to the library. `SESSION_COMMAND` is not in `BUILT_INS`, because it
 * changes no table, and the fork runs it directly.
 */
export function isBuiltIn(command: string): boolean {
  return BUILT_INS.has(command) || command === SESSION_COMMAND;
}

export function isRepair(command: string): boolean {
  return command === REVERT_COMMAND || command === CORRECT_COMMAND;
}

export function isBookkeeping(command: string): boolean {
  return BUILT_INS.get(command)?.isBookkeeping === true;
}
