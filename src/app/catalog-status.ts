/** Describes the indexes and the memory of a machine, for its status. */

import type { Quota } from "../machine/quota.ts";
import { NEEDS_EFFECTS } from "../machine/scope.ts";
import type { DefinedMachine } from "./machine.ts";

/** An index whose build cannot continue is in `problems`, and not in `building`. */
export function describeCatalog(
  machine: DefinedMachine,
): Record<"building" | "problems", string[]> {
  const { indexes, feed } = machine.activeDefinition;
  if (machine.hasInputs && (indexes.length > 0 || feed !== undefined))
    return { building: [], problems: [`machine ${machine.name}: ${NEEDS_EFFECTS}`] };
  const [building, problems]: [string[], string[]] = [[], []];
  for (const { id, table, name } of indexes) {
    const stored = machine.state.catalog.indexes.find((each) => each.id === id);
    const problem = stored?.build?.problem;
    if (problem !== undefined)
      problems.push(
        `index ${table}.${name} of machine ${machine.name} cannot be built: ${problem}`,
      );
    else if (stored === undefined || stored.build !== undefined) building.push(`${table}.${name}`);
  }
  return { building, problems };
}

/** Returns why the feed cannot have the declared retention, if it does not fit. */
export function describeRetention(
  { name, activeDefinition, state }: DefinedMachine,
  quota: Quota,
): string | undefined {
  const declared = activeDefinition.feed?.retentionBytes ?? 0;
  const full = quota(declared - (state.catalog.feed?.retentionBytes ?? 0));
  return full && `the feed of machine ${name} cannot retain ${declared} bytes: ${full.detail}`;
}

export function measureTables({ definition, state }: DefinedMachine): Record<string, number> {
  const sizes = new Map(Object.keys(definition.state).map((name) => [name, 0]));
  for (const [name, { bytes }] of state.tables) {
    const table = state.catalog.indexes.find(({ id }) => id === name)?.table ?? name;
    sizes.set(table, (sizes.get(table) ?? 0) + bytes);
  }
  return Object.fromEntries(sizes);
}
