/** What `tsoracle recover` prints. */
import { isoTime } from "../../format.ts";
import type { Restored } from "../plan.ts";
import { type Report, reportOfRestore } from "../report.ts";
import { holdsText } from "../state/stopped-node.ts";
import type { Survivor } from "./survivor.ts";

/**
 * Of the disk as it is. To be called before its state is raised. Entries have no time of their own.
 * A leader records its clock, which lags behind while there are leases, and reserves timestamps
 * ahead of the time, again and again.
 */
export function reportOfDisk(node: number, { tables, through, undecided }: Survivor): Report {
  const { clock, highWater } = tables;
  const written = highWater === 0 ? {} : { after: isoTime(clock), before: isoTime(highWater) };
  const time = highWater === 0 ? "" : `, written between ${written.after} and ${written.before}`;
  const doubt = undecided === 0 ? "" : `; the last ${undecided} may be undecided, and are kept`;
  return {
    value: { node, lastEntry: through, written, undecided },
    lines: [`last entry   ${through}${time}${doubt}`, `holds        ${holdsText(tables)}`],
  };
}

export interface Successor {
  readonly clusterId: string;
  readonly node: number;
  /** Whether `--skip` has counted from the values before an earlier run. */
  readonly isSkipRepeated: boolean;
}

/** Of the cluster that continues. To be called after the state is raised. */
export function reportOfSuccessor(
  { tables, uncertain }: Survivor,
  restored: Restored,
  { clusterId, node, isSkipRepeated }: Successor,
): Report {
  const { raised, created, unlisted, highWater } = restored;
  const { value, lines } = reportOfRestore(restored, "the last entry on this disk");
  const notes = [
    ...(isSkipRepeated ? ["--skip counts from the values before the first run"] : []),
    ...(uncertain.size === 0
      ? []
      : [`${uncertain.size} may go on later: only the application can read all their entries`]),
  ];
  const counts = { raised: raised.length, unlisted: unlisted.length };
  return {
    value: { cluster: clusterId, sequences: tables.sequenceCount, ...counts, ...value },
    lines: [
      `cluster      ${clusterId}, with node ${node} alone`,
      `timestamps   go on after ${isoTime(highWater)}`,
      `sequences    ${raised.length} raised, ${created.length} added`,
      ...notes.map((note) => `             ${note}`),
      ...lines,
    ],
  };
}

export interface NextSteps {
  /** Absent if they were deleted. */
  readonly oldFiles: string | undefined;
  /** For machines that join. */
  readonly address?: string | undefined;
  /** Whether the node must be started with another engine than before. */
  readonly isWalNow?: boolean | undefined;
}

export function nextSteps({ oldFiles, address, isWalNow = false }: NextSteps): readonly string[] {
  const engine = isWalNow ? " with --storage wal instead of rocksdb" : "";
  return [
    "Next:",
    "1. delete the data directories of all other nodes of the old cluster: none of them may ever run again",
    `2. start this node${engine}: it serves immediately. If a value is too low, first run this command again with a corrected list`,
    `3. start the other machines with empty directories and --join ${address ?? "HOST:PORT of this node"}; \`tsoracle admin promote\` gives each a vote`,
    ...(oldFiles === undefined
      ? []
      : [`4. once all is well, delete ${oldFiles}, which has the old files`]),
  ];
}
