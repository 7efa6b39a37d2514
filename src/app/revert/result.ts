/** The options and the result of a revert. */
import type { CallOptions } from "../../client/limits.ts";
import type { Key } from "../../machine/tables/keys.ts";
import type { Change } from "../feed/changes.ts";

/**
 * The options of `node.revert`. `deadlineMs` limits the whole revert, and defaults to ten minutes.
 */
export interface RevertOptions extends CallOptions {
  /**
   * Reports what would happen, including conflicts and numbers, and writes nothing.
   * @defaultValue false
   */
  readonly dryRun?: boolean | undefined;
  /**
   * Leaves the rows that are in conflict as they are, and restores the others. It also allows
   * reverting one batch of a larger revert.
   * @defaultValue false
   */
  readonly skipConflicts?: boolean | undefined;
  /**
   * Allows reverting a command that took numbers. Those numbers are never issued again.
   * @defaultValue false
   */
  readonly acceptGaps?: boolean | undefined;
  /**
   * The directory of an archive that has base backups.
   * @defaultValue the directory of this node's option `archive`
   */
  readonly archive?: string | undefined;
  /** An explanation of up to 500 characters, which is stored with each change of the revert. */
  readonly reason?: string | undefined;
}

/** A row that a revert does not put back. */
export interface RevertConflict {
  /** The name of the row's table. */
  readonly table: string;
  /** The row's key. */
  readonly key: Key;
  /**
   * The cause of the conflict. `changed`: a later command has written the row, whatever its value,
   * and was not reverted. `index`: another row has a unique value of the earlier row, or an index
   * cannot hold one of its fields. `undeclared`: the release lacks the table.
   */
  readonly reason: "changed" | "index" | "undeclared";
}

/**
 * The result of a revert, or the expected result of a dry run. `command`, `time` and `numbers`
 * describe the change.
 */
export interface RevertResult extends Pick<Change, "command" | "time" | "numbers"> {
  /** The number of rows that were put back, including those that the command had created. */
  readonly restored: number;
  /** The number of rows that an earlier revert of this command has put back. */
  readonly alreadyRestored: number;
  /** The first 100 conflicts. */
  readonly conflicts: readonly RevertConflict[];
  /** The number of conflicts, including those that are not listed. */
  readonly conflictCount: number;
}
