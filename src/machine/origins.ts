/**
 * The origin of a cluster that a restore or a recovery has created. Each machine with a feed keeps
 * it in a hidden table, so it reaches every member and every later backup.
 *
 * A cluster that accepts a loss keeps its ID, but its history restarts as after a restore. It
 * stores an *acceptance*: an origin whose parent is the cluster itself, under an ID of its own.
 */
import { createCodec, list, record, text, whole } from "../lib/base/encoding/shape.ts";
import { listConsumers } from "./built-ins/cursors.ts";
import { findHead } from "./feed.ts";
import type { MachineState } from "./state.ts";
import { FEED_TABLE, ORIGINS_TABLE } from "./tables/catalog.ts";
import { toRowBytes } from "./tables/rows.ts";

export interface Origin {
  readonly clusterId: string;
  /** The cluster whose state this one began with. */
  readonly parentId: string;
  /** The last change of each feed that this cluster has inherited. */
  readonly from: readonly FeedPosition[];
  /** The ends of the histories that the restore read. It has reported any omission up to them. */
  readonly seen: readonly HistoryEnd[];
}

export interface FeedPosition {
  readonly machine: string;
  readonly seed: number;
  readonly position: number;
}

/** How far one cluster has written to one archive. */
export interface HistoryEnd {
  readonly clusterId: string;
  readonly archiveId: string;
  /** A number that rises with each write to that archive, even if no command has run. */
  readonly progress: number;
  readonly feeds: readonly FeedPosition[];
}

/** The `archiveId` of an end that stands for a cluster's log. Its `progress` is an entry. */
const LOG = "#log";

/** Records the last entry that a restore has accounted for. No feed has hand-written commands. */
export function createLogEnd(clusterId: string, entry: number): HistoryEnd {
  return { clusterId, archiveId: LOG, progress: entry, feeds: [] };
}

/**
 * Returns the last entry of a cluster that an origin accounts for, or `undefined` if it does not
 * know that cluster. An acceptance, or an origin from 0.11.0, names no entry, and covers them all.
 */
export function findSeenEntry({ parentId, seen }: Origin, clusterId: string): number | undefined {
  const ends = seen.filter((end) => end.clusterId === clusterId);
  if (ends.length === 0 && parentId !== clusterId) return undefined;
  const entries = ends.flatMap(({ archiveId, progress }) => (archiveId === LOG ? progress : []));
  return entries.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...entries);
}

/** The part of an origin that one machine stores, under the cluster's ID. */
export interface OriginRow extends Omit<Origin, "from"> {
  readonly from: FeedPosition;
  /** The consumers that existed then, which may have handled changes after `from`. */
  readonly consumers: readonly string[];
}

const positionShape = record<FeedPosition>({ machine: text, seed: whole(), position: whole() });
export const endShape = record<HistoryEnd>({
  clusterId: text,
  archiveId: text,
  progress: whole(),
  feeds: list(positionShape),
});
const fields = { clusterId: text, parentId: text, seen: list(endShape) };

export const originShape = record<Origin>({ ...fields, from: list(positionShape) });
export const originRowCodec = createCodec(
  "the origin of a cluster",
  1,
  record<OriginRow>({ ...fields, from: positionShape, consumers: list(text) }),
);

/** Returns the row for a new cluster that begins with `state`, or undefined without a feed. */
export function createOriginRow(
  origin: Omit<Origin, "from">,
  machine: string,
  { catalog, tables }: Readonly<MachineState>,
): OriginRow | undefined {
  const feed = tables.get(FEED_TABLE);
  if (catalog.feed === undefined || feed === undefined) return undefined;
  const from = { machine, seed: catalog.feed.seed, position: findHead(feed).position };
  return { ...origin, from, consumers: [...listConsumers(tables).keys()] };
}

export function listOriginRows({ tables }: Readonly<MachineState>): readonly OriginRow[] {
  const rows = tables.get(ORIGINS_TABLE)?.entries() ?? [];
  return Array.from(rows, ([, row]) => originRowCodec.decode(toRowBytes(row)));
}

/** Combines the rows of all machines into the origins of a cluster and of its ancestors. */
export function combineOrigins(rows: readonly OriginRow[]): readonly Origin[] {
  const origins = new Map<string, Origin>();
  for (const { clusterId, parentId, seen, from } of rows) {
    const earlier = origins.get(clusterId)?.from ?? [];
    origins.set(clusterId, { clusterId, parentId, seen, from: [...earlier, from] });
  }
  return [...origins.values()];
}

type Machines = readonly { readonly state: Readonly<MachineState> }[];

/** Returns the origins that any of these machines has stored. */
export function listOrigins(machines: Machines): readonly Origin[] {
  return combineOrigins(machines.flatMap(({ state }) => listOriginRows(state)));
}

/** Returns the length of `listOrigins`, without decoding any row. */
export function countOrigins(machines: Machines): number {
  const ids = new Set<unknown>();
  for (const { state } of machines) {
    for (const [id] of state.tables.get(ORIGINS_TABLE)?.entries() ?? []) ids.add(id);
  }
  return ids.size;
}

/** Whether a machine has had no change since a restore, a recovery or an acceptance. */
export function isAtOrigin(state: Readonly<MachineState>): boolean {
  const feed = state.tables.get(FEED_TABLE);
  if (feed === undefined) return false;
  return listOriginRows(state).some(({ from }) => from.position === findHead(feed).position);
}

/** Whether a consumer has handled no change since a restore, which may have discarded some. */
export function isBeforeRestore(
  state: Readonly<MachineState>,
  consumer: string,
  position: number,
): boolean {
  return listOriginRows(state).some(
    ({ from, consumers }) =>
      from.seed === state.catalog.feed?.seed &&
      position <= from.position &&
      consumers.includes(consumer),
  );
}
