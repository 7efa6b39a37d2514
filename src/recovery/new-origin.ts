/** Adds the origin of a new cluster to the snapshot of a restore, or to the log of a recovery. */
import { encodeEffectsFrame } from "../envelope/frame.ts";
import { isoTime } from "../lib/platform/format.ts";
import type { SnapshotView } from "../log.ts";
import { createBookkeepingRound } from "../machine/bookkeeping-round.ts";
import { entryCodec } from "../machine/entries.ts";
import { findHead, formatCursor, itemCodec, readNewest } from "../machine/feed.ts";
import {
  createOriginRow,
  type Origin,
  type OriginRow,
  originRowCodec,
} from "../machine/origins.ts";
import { roundCodec } from "../machine/round.ts";
import { encodeRows, restoreBookkeeping } from "../machine/snapshot.ts";
import { createState, type MachineState, openRows } from "../machine/state.ts";
import { FEED_TABLE, ORIGINS_TABLE } from "../machine/tables/catalog.ts";
import { toStoredRow } from "../machine/tables/rows.ts";
import type { ApplicationState } from "./backup-file.ts";
import { isReadable } from "./state/undefined-machines.ts";

/** Returns the machines of a backup, each of which gets its row while its snapshot is read. */
export function addOrigin(
  application: ApplicationState,
  origin: Omit<Origin, "from">,
  onAdded: (row: OriginRow, state: MachineState) => void,
): ApplicationState {
  async function* extend(name: string, view: SnapshotView): AsyncGenerator<Uint8Array> {
    const state = createState();
    let isDefined = true;
    for await (const chunk of view.chunks()) {
      isDefined &&= isReadable(() => restoreBookkeeping(state, chunk));
      yield chunk;
    }
    const row = isDefined ? createOriginRow(origin, name, state) : undefined;
    if (row === undefined) return;
    onAdded(row, state);
    yield encodeRows(ORIGINS_TABLE, [[row.clusterId, toStoredRow(originRowCodec.encode(row))]]);
  }
  const machines = [...application.machines].map(([name, section]) => {
    const capture = (): SnapshotView => {
      const view = section.capture();
      return { chunks: () => extend(name, view), release: () => view.release() };
    };
    return [name, { capture }] as const;
  });
  return { ...application, machines: new Map(machines) };
}

/**
 * Returns a log entry that stores a row.
 * @param revision the machine's revision at the end of the log
 */
export function encodeOriginEntry(row: OriginRow, revision: number): Uint8Array {
  const write = { table: ORIGINS_TABLE, key: row.clusterId, row: originRowCodec.encode(row) };
  const bytes = roundCodec.encode(createBookkeepingRound(row.clusterId, revision, [write]));
  const command = entryCodec.encode({
    type: "effects",
    base: revision,
    index: 0,
    isLast: true,
    bytes,
  });
  return encodeEffectsFrame([{ channel: row.from.machine, command }]);
}

/** Returns the line of a report that names the last change in a machine's feed. */
export function describeLastCommand(machine: string, state: MachineState): string {
  const feed = openRows(state, FEED_TABLE);
  const bytes = readNewest(feed);
  const item = bytes && itemCodec.decode(bytes);
  const command = item?.type === "command" ? `${item.command} at ${isoTime(item.nowMs)}, ` : "";
  return `last applied command of machine ${machine}: ${command}${formatCursor(findHead(feed))}`;
}
