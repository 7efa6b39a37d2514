/** The options and the result of a revert. */
import { inspect } from "node:util";
import type { CallOptions } from "../../client/limits.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { invariant } from "../../lib/base/invariant.ts";
import { counted } from "../../lib/platform/format.ts";
import { isConflict, type Outcome, type Replacement } from "../../machine/built-ins/repair.ts";
import type { Definition } from "../../machine/definition.ts";
import type { CommandItem } from "../../machine/feed.ts";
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

const CONFLICTS_MAX = { listed: 100, inMessage: 5 };

/** Counts the outcomes of a command's rows. */
export class Tally {
  readonly #item: CommandItem;
  readonly #definition: Definition;
  readonly #counts = { restored: 0, alreadyRestored: 0, conflictCount: 0 };
  readonly #conflicts: RevertConflict[] = [];

  constructor(item: CommandItem, definition: Definition) {
    this.#item = item;
    this.#definition = definition;
  }

  get result(): RevertResult {
    const { command, nowMs, numbers } = this.#item;
    const conflicts = [...this.#conflicts];
    return { command, time: new Date(nowMs), ...this.#counts, conflicts, numbers };
  }

  add({ table, key }: Replacement, reason: Outcome | undefined): void {
    invariant(reason !== undefined, "every row of a revert has an outcome");
    if (reason === "restored") {
      this.#counts.restored += 1;
    } else if (!isConflict(reason)) {
      this.#counts.alreadyRestored += 1;
    } else if (this.#counts.conflictCount++ < CONFLICTS_MAX.listed) {
      this.#conflicts.push({ table: this.#definition.findTable(table) ?? table, key, reason });
    }
  }
}

export function refuseConflicts(result: RevertResult): OracleError {
  const { command, conflicts, conflictCount, alreadyRestored } = result;
  const earlier =
    alreadyRestored === 0
      ? ""
      : ` The command is partly undone, because an earlier revert has restored ${counted(alreadyRestored, "row")}.`;
  const format = { maxStringLength: 50, breakLength: Number.POSITIVE_INFINITY };
  const first = conflicts
    .slice(0, CONFLICTS_MAX.inMessage)
    .map(({ table, key, reason }) => `${table} ${inspect(key, format).slice(0, 100)} (${reason})`);
  return new OracleError(
    "TSO_COMMAND_REFUSED",
    `cannot revert ${command}, because ${conflictCount} of its rows cannot be put back: ${first.join(", ")}${conflictCount > first.length ? ", ..." : ""}.${earlier} Revert the later commands first, or correct the rows. To restore only the others, use skipConflicts (--skip-conflicts)`,
    { refusal: { code: "conflicts", data: { conflicts, conflictCount } } },
  );
}

export function refuseGaps({ command, numbers }: RevertResult): OracleError {
  const first = numbers
    .slice(0, CONFLICTS_MAX.inMessage)
    .map(({ key, start, count }) => `${count} from ${start} of ${JSON.stringify(key)}`);
  return new OracleError(
    "TSO_COMMAND_REFUSED",
    `cannot revert ${command}, because it took numbers, which would become gaps: ${first.join(", ")}. Cancel its records with a command instead, or use acceptGaps (--accept-gaps)`,
    { refusal: { code: "gaps", data: { numbers } } },
  );
}
