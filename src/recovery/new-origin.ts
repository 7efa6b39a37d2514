/** Adds the origin of a new cluster to the snapshot of a restore, or to the log of a recovery. */
import { encodeEffectsFrame } from "../envelope/frame.ts";
import { isoTime } from "../format.ts";
import type { SnapshotView } from "../log.ts";
import { CURSOR_COMMAND } from "../machine/built-ins/cursors.ts";
import { encodeValue } from "../machine/encoding/values.ts";
import { entryCodec } from "../machine/entries.ts";
import { findHead, formatCursor, itemCodec, readNewest } from "../machine/feed.ts";
import {
  createOriginRow,
  type Origin,
  type OriginRow,
  originRowCodec,
} from "../machine/origins.ts";
import { type CallEffects, EMPTY_ROUND, roundCodec } from "../machine/round.ts";
import {
  createState,
  encodeRows,
  type MachineState,
  openRows,
  restoreBookkeeping,
} from "../machine/state.ts";
import { FEED_TABLE, ORIGINS_TABLE } from "../machine/tables/catalog.ts";
import { toStoredRow } from "../machine/tables/rows.ts";
import { WriteSet } from "../machine/tables/writes.ts";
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
 * Returns a log entry that stores a row. It has the effects of a bookkeeping command, which bypass
 * the feed, and which release 0.3.0 applies too.
 * @param revision the machine's revision at the end of the log
 */
export function encodeOriginEntry(row: OriginRow, revision: number): Uint8Array {
  const writes = new WriteSet(() => Number.POSITIVE_INFINITY);
  writes.write(ORIGINS_TABLE, row.clusterId, toStoredRow(originRowCodec.encode(row)));
  const call: CallEffects = {
    serial: 1,
    command: CURSOR_COMMAND,
    timestamp: 0n,
    nowMs: 0,
    result: { type: "returned", value: encodeValue("a result", undefined) },
    isRepeatable: false,
    numbers: [],
    writes: writes.encode(),
  };
  // The cluster's ID is new, so this session cannot collide with that of a disk.
  const batch = {
    session: { disk: row.clusterId, boot: 0, nonce: 0 },
    waitingFrom: 1,
    calls: [call],
  };
  const bytes = roundCodec.encode({ ...EMPTY_ROUND, batches: [batch] });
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
