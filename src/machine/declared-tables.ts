/**
 * Records which tables the releases of a machine have declared, and recognises a renamed table.
 *
 * The record is one more name in the list of active commands, like a feature.
 */

import { type Definition, NAMES_MAX } from "./definition.ts";
import type { Capabilities } from "./entries.ts";
import type { MachineState } from "./state.ts";
import { isHidden } from "./tables/catalog.ts";

/** Groups of stored names, oldest first. One release has accounted for all tables of a group. */
type Groups = readonly (readonly string[])[];
type StoredTables = Readonly<Pick<MachineState, "active" | "tables">>;

export type RenameFinding =
  | { readonly status: "none" }
  | {
      /**
       * The confidence of the finding. Without a record, an added table cannot be distinguished
       * from one that has always been empty.
       */
      readonly status: "certain" | "suspected";
      /** Tables that have rows, but that the release neither declares nor drops. */
      readonly lost: readonly string[];
      readonly added: readonly string[];
    };

const MARK = "#tables=";
/**
 * The maximum number of groups in a record. Only a release that replaces a table needs another
 * group, and a new version starts again.
 */
const GROUPS_MAX = 16;

/** Removes the record, and the other marks of the library. No command or feature begins with `#`. */
export function removeRecord({ version, commands }: Capabilities): Capabilities {
  return { version, commands: commands.filter((name) => !name.startsWith("#")) };
}

/**
 * Returns `to` with a record that includes the tables of its version in this release. If the list
 * of commands is full, there is no record.
 */
export function addRecord(
  to: Capabilities,
  state: StoredTables,
  release: Definition,
): Capabilities {
  if (to.commands.length >= NAMES_MAX) return to;
  const declared = listDeclared(release, to.version);
  const earlier = to.version === state.active.version ? readRecord(state.active) : [];
  const group = [
    ...new Set([...declared, ...listDropped(state, release), ...listOrphans(state, release)]),
  ];
  const groups = earlier.some((each) => includesAll(each, group))
    ? earlier
    : [...earlier.filter((each) => !includesAll(group, each)), group.sort()].slice(-GROUPS_MAX);
  const record = MARK + groups.map((each) => each.join(",")).join(";");
  return { version: to.version, commands: [...to.commands, record] };
}

/**
 * Compares the state with the active version in `release`, and with the later versions up to the
 * first that has `migrate`. A table is added if no release has declared it together with a lost
 * one. A rollback of a release that added a table therefore loses that table, but adds none.
 */
export function findRename(state: StoredTables, release: Definition): RenameFinding {
  const versions = listUnmigrated(release, state.active.version);
  const filled = listFilled(state);
  const dropped = listDropped(state, release);
  const lost = filled.filter(
    (name) => !dropped.includes(name) && versions.some((each) => !each.storedNames.includes(name)),
  );
  if (lost.length === 0) return { status: "none" };
  const groups = readRecord(state.active);
  const isRecorded = (...names: string[]) => groups.some((each) => includesAll(each, names));
  const isAdded = (name: string): boolean => {
    // Data of 0.2.0 has tables that were never recorded.
    if (!isRecorded(name)) return !filled.includes(name);
    return lost.some((other) => isRecorded(other) && !isRecorded(name, other));
  };
  const added = [...new Set(versions.flatMap((each) => each.storedNames))].filter(isAdded);
  if (added.length === 0) return { status: "none" };
  return { status: groups.length > 0 ? "certain" : "suspected", lost, added };
}

/**
 * Returns the tables with rows that the active version in `release` neither declares nor drops, as
 * after a rollback. A migration keeps them, because nothing in the release says to delete them.
 */
export function listOrphans(state: StoredTables, release: Definition): readonly string[] {
  const known = [...listDeclared(release, state.active.version), ...listDropped(state, release)];
  return listFilled(state).filter((name) => !known.includes(name));
}

function readRecord({ commands }: Capabilities): Groups {
  const record = commands.find((name) => name.startsWith(MARK))?.slice(MARK.length);
  return record?.split(";").map((group) => group.split(",")) ?? [];
}

function listFilled({ tables }: StoredTables): readonly string[] {
  return [...tables].flatMap(([name, { size }]) => (size > 0 && !isHidden(name) ? [name] : []));
}

function listDeclared({ versions }: Definition, version: number): readonly string[] {
  return versions.find((each) => each.version === version)?.storedNames ?? [];
}

function listDropped({ active }: StoredTables, { versions }: Definition): readonly string[] {
  return versions.flatMap(({ version, dropped }) => (version >= active.version ? dropped : []));
}

function listUnmigrated({ versions }: Definition, active: number): readonly Definition[] {
  const pending = versions.filter(({ version }) => version >= active).reverse();
  const end = pending.findIndex(
    ({ version, migrate }) => version > active && migrate !== undefined,
  );
  return end === -1 ? pending : pending.slice(0, end);
}

function includesAll(group: readonly string[], names: readonly string[]): boolean {
  return names.every((name) => group.includes(name));
}
