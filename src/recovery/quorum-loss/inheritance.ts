/** The origins that a recovered cluster inherits, and their comparison with the archives. */
import { isDrill } from "../../lib/base/drills.ts";
import {
  combineOrigins,
  createLogEnd,
  createOriginRow,
  type HistoryEnd,
  listOriginRows,
  type Origin,
  type OriginRow,
} from "../../machine/origins.ts";
import { createClusterId } from "../first-node.ts";
import type { Issued } from "../issued.ts";
import { describeLastCommand, encodeOriginEntry } from "../new-origin.ts";
import type { Survivor } from "./survivor.ts";

export interface Inheritance {
  /** The origin that the new cluster would have. */
  readonly origin: Origin;
  /** The origins of the lost cluster and of its ancestors. */
  readonly earlier: readonly Origin[];
  /** The last log entry on the disk. */
  readonly entry: number;
}

export interface ArchiveComparison {
  /** How far each archive reaches. */
  readonly lines: readonly string[];
  /** Why the disk is not the freshest copy. */
  readonly objections: readonly string[];
  readonly seen: readonly HistoryEnd[];
  /** The numbers in the archives, which the new cluster continues after. */
  readonly issued?: Issued | undefined;
}

export type CompareArchives = (inheritance: Inheritance) => Promise<ArchiveComparison>;

export interface Succession extends Omit<ArchiveComparison, "seen"> {
  /** The ID of the new cluster. */
  readonly clusterId: string;
  readonly feeds: readonly OriginRow[];
  /** The log entries that store `feeds`. */
  readonly entries: readonly Uint8Array[];
}

const NOT_COMPARED =
  "warning: no archive was compared with this disk. If members keep archives, specify each with --archive DIR, because they may have later commands";

export async function planSuccession(
  { states, through }: Survivor,
  parentId: string,
  compare: CompareArchives | undefined,
): Promise<Succession> {
  const clusterId = createClusterId(isDrill(parentId));
  const fed = [...states].flatMap(([name, state]) => {
    const row = createOriginRow({ clusterId, parentId, seen: [] }, name, state);
    return row === undefined ? [] : { name, state, row };
  });
  const compared = await compare?.({
    origin: { clusterId, parentId, from: fed.map(({ row }) => row.from), seen: [] },
    entry: through,
    earlier: combineOrigins([...states.values()].flatMap(listOriginRows)),
  });
  const { lines = fed.length > 0 ? [NOT_COMPARED] : [], objections = [] } = compared ?? {};
  const seen = [...(compared?.seen ?? []), createLogEnd(parentId, through)];
  return {
    clusterId,
    objections,
    issued: compared?.issued,
    lines: [...fed.map(({ name, state }) => describeLastCommand(name, state)), ...lines],
    feeds: fed.map(({ row }) => row),
    entries: fed.map(({ row, state }) => encodeOriginEntry({ ...row, seen }, state.revision)),
  };
}
