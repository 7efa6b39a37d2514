/** Reads the archives that simulated clusters write to a `FaultyDisk`. */

import { listBases } from "../../../src/app/archive/files/base-list.ts";
import { BASES_FOLDER } from "../../../src/app/archive/files/bases.ts";
import { parsePoint } from "../../../src/app/archive/planning/points.ts";
import {
  type ArchivedChange,
  openBaseChain,
  readChain,
} from "../../../src/app/archive/reading/chain.ts";
import {
  applyArchive,
  applyFreshest,
  type RestoreChoices,
} from "../../../src/app/archive/reading/freshest.ts";
import type { ReplayedBackup, ReplayOptions } from "../../../src/app/archive/reading/replay.ts";
import { listIfExists } from "../../../src/lib/disk/disk.ts";
import type { MachineState } from "../../../src/machine/state.ts";
import { decodeRow } from "../../../src/machine/tables/indexes.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { TableReader } from "../../../src/recovery/state/table-reader.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";

export const ARCHIVE = "/archive";
const FOLDERS = [BASES_FOLDER, "a", "b", "c"];

/** Returns the paths of all files of the bases, and of the machines `a`, `b` and `c`. */
export async function listPaths(disk: FaultyDisk): Promise<readonly string[]> {
  const paths: string[] = [];
  for (const folder of FOLDERS) {
    const names = await listIfExists(disk, `${ARCHIVE}/${folder}`);
    paths.push(...names.map((name) => `${ARCHIVE}/${folder}/${name}`));
  }
  return paths;
}

export async function writeFile(disk: FaultyDisk, path: string, bytes: Uint8Array): Promise<void> {
  await disk.makeDirectory(path.slice(0, path.lastIndexOf("/")));
  await (await disk.create(path)).write(bytes, 0);
}

/** Returns a copy that no node writes to. */
export async function copyArchive(disk: FaultyDisk): Promise<FaultyDisk> {
  const copy = new FaultyDisk();
  for (const path of await listPaths(disk)) await writeFile(copy, path, await disk.read(path));
  return copy;
}

/** Returns the changes of all machines in the bases with the given serials, by default in all. */
export async function listChanges(
  disk: FaultyDisk,
  serials?: readonly number[],
): Promise<readonly ArchivedChange[]> {
  const changes: ArchivedChange[] = [];
  for (const { serial, machines } of (await listBases(disk, ARCHIVE)).bases) {
    for (const machine of serials?.includes(serial) === false ? [] : machines) {
      for await (const change of readChain(openBaseChain(disk, ARCHIVE, machine))) {
        changes.push(change);
        if (change.item.type === "migration") break; // The base ends there.
      }
    }
  }
  return changes;
}

export async function restore(
  disk: FaultyDisk,
  until?: Date | string,
  backup?: ReplayOptions["backup"],
) {
  const point = until === undefined ? undefined : parsePoint("until", until);
  const restored = await applyArchive(ARCHIVE, { disk, until: point, backup });
  return addReaders(restored);
}

/** Restores copies of several archives. */
export async function restoreFreshest(
  disks: readonly FaultyDisk[],
  until?: Date | string,
  options: Omit<RestoreChoices, "until"> = {},
) {
  const copies = await Promise.all(disks.map(copyArchive));
  const places = copies.map((disk) => ({ disk, root: ARCHIVE }));
  const point = until === undefined ? undefined : parsePoint("until", until);
  return addReaders(await applyFreshest(places, { ...options, until: point }));
}

export async function addReaders(restored: ReplayedBackup) {
  const states = new Map(restored.states);
  for (const [name, section] of restored.application.machines) {
    if (states.has(name)) continue;
    const reader = new TableReader(new OracleMachine());
    await reader.load(section);
    states.set(name, reader.state);
  }
  const readTable = toTableReader((machine) => states.get(machine));
  return { ...restored, readTable, warnings: restored.archived.warnings };
}

/** Returns a function that decodes the rows of a table. */
export function toTableReader(findState: (machine: string) => MachineState | undefined) {
  return (machine: string, table: string) => {
    const rows = findState(machine)?.tables.get(table)?.entries() ?? [];
    return new Map([...rows].map(([key, row]) => [key, decodeRow(row)]));
  };
}
