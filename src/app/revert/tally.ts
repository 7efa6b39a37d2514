/** Counts the outcomes of a revert's rows, and explains the refusals that follow from them. */
import { inspect } from "node:util";
import { OracleError } from "../../lib/base/errors.ts";
import { invariant } from "../../lib/base/invariant.ts";
import { counted } from "../../lib/platform/format.ts";
import { isConflict, type Outcome, type Replacement } from "../../machine/built-ins/repair.ts";
import type { Definition } from "../../machine/definition.ts";
import type { CommandItem } from "../../machine/feed.ts";
import type { RevertConflict, RevertResult } from "./result.ts";

const CONFLICTS_MAX = { listed: 100, inMessage: 5 };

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

export function createConflictsError(result: RevertResult): OracleError {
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

export function createGapsError({ command, numbers }: RevertResult): OracleError {
  const first = numbers
    .slice(0, CONFLICTS_MAX.inMessage)
    .map(({ key, start, count }) => `${count} from ${start} of ${JSON.stringify(key)}`);
  return new OracleError(
    "TSO_COMMAND_REFUSED",
    `cannot revert ${command}, because it took numbers, which would become gaps: ${first.join(", ")}. Cancel its records with a command instead, or use acceptGaps (--accept-gaps)`,
    { refusal: { code: "gaps", data: { numbers } } },
  );
}
