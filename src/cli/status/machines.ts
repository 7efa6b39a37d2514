/** The tables of an application's machines and archives, for `status` and `admin capabilities`. */

import type { LogStatus, MachineTable } from "../../lib/gen/tsoracle/node/v1/node.ts";
import { formatCount, formatSmallSize } from "../../lib/platform/format.ts";
import { CLAIMS_TABLE } from "../../machine/tables/catalog.ts";
import { describeArchive, describeRanges } from "../../server/rpc/archive-diagnosis.ts";
import { describeMachine } from "../../server/rpc/machine-diagnosis.ts";
import { formatColumns } from "../io/columns.ts";

export type NodeMachines = Pick<LogStatus, "machines" | "handWrittenMachines">;

/** Returns undefined for a node without machines, whose JSON output has neither field. */
export function selectMachines({
  machines,
  handWrittenMachines,
}: NodeMachines): NodeMachines | undefined {
  const isEmpty = machines.length === 0 && handWrittenMachines.length === 0;
  return isEmpty ? undefined : { machines, handWrittenMachines };
}

/** Returns an empty line and one row for each machine on each node, or nothing without machines. */
export function formatMachines(
  nodes: readonly (NodeMachines & { readonly node: number })[],
): readonly string[] {
  const rows = nodes.flatMap(({ node, machines, handWrittenMachines }) => [
    ...machines.map((machine) => [
      machine.name,
      `${node}`,
      machine.version === 0 ? "-" : `${machine.version}`,
      `${machine.releaseVersion}`,
      formatCount(machine.tables.reduce((sum, table) => sum + table.rows, 0)),
      formatTableBytes(machine.tables),
      describeMachine(machine),
    ]),
    ...handWrittenMachines.map((name) => [name, `${node}`, "-", "-", "-", "-", "hand-written"]),
  ]);
  if (rows.length === 0) return [];
  rows.sort(([a = ""], [b = ""]) => a.localeCompare(b, "en"));
  return [
    "",
    ...formatColumns(["MACHINE", "NODE", "ACTIVE", "RELEASE", "ROWS", "MEMORY", "STATE"], rows),
  ];
}

/** Returns an empty line and the largest state with the lowest limits, if any node reports them. */
export function formatMemory(logs: readonly LogStatus[]): readonly string[] {
  const all = logs.flatMap(({ memory }) => memory ?? []);
  if (all.length === 0) return [];
  const used = formatSmallSize(Math.max(...all.map((each) => each.stateBytes)));
  const max = formatSmallSize(Math.min(...all.map((each) => each.maxStateBytes)));
  const warning = formatSmallSize(Math.min(...all.map((each) => each.warningBytes)));
  return ["", `state memory: ${used} of ${max}, with a warning from ${warning}`];
}

/** Returns an empty line and one row for each node that keeps an archive, or nothing if none does. */
export function formatArchives(logs: readonly LogStatus[]): readonly string[] {
  const rows = logs.flatMap(({ node, archive }) => {
    if (archive === undefined) return [];
    return [[archive.directory, `${node}`, describeRanges(archive), describeArchive(archive)]];
  });
  if (rows.length === 0) return [];
  return ["", ...formatColumns(["ARCHIVE", "NODE", "RESTORES", "STATE"], rows)];
}

function formatTableBytes(tables: readonly MachineTable[]): string {
  if (tables.some(({ bytes }) => bytes === undefined)) return "-";
  const total = formatSmallSize(tables.reduce((sum, { bytes = 0 }) => sum + bytes, 0));
  const claims = tables.find(({ name }) => name === CLAIMS_TABLE)?.bytes;
  return claims ? `${total} (claims: ${formatSmallSize(claims)})` : total;
}
