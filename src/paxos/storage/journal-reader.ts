/** Reads a node's log from its journal: all frames at the start, and single entries later. */

import { type Codec, createCodec } from "../../base/encoding/shape.ts";
import { OracleError } from "../../base/errors.ts";
import { minSlot, type Slot, slot } from "../../base/ids.ts";
import { invariant } from "../../base/invariant.ts";
import type { Disk } from "../../disk/disk.ts";
import type { Frame, FrameAddress } from "../../disk/frame.ts";
import { continues, type Entry } from "../core/model/entry.ts";
import type { Extents } from "./extents.ts";
import { LogReplay } from "./log-replay.ts";
import type { EntryRange } from "./log-storage.ts";
import { type NodeState, nodeStateShape } from "./node-state.ts";
import { ReadWindow } from "./read-window.ts";

/** Advice for the operator, at the end of every error about a damaged directory. */
export const WAY_OUT =
  "Keep this node stopped: what is left, and every older copy of the directory, may lack votes that its peers have counted (docs/storage.md)";

export const stateCodec: Codec<NodeState> = createCodec(
  "the state of a node of the log",
  1,
  nodeStateShape,
);

/** Checks the frames of a journal while they are read, and collects what they hold. */
export class JournalReader {
  readonly replay = new LogReplay();
  #state: NodeState | undefined;

  frame(frame: Frame & FrameAddress): void {
    const state = stateCodec.decode(frame.meta);
    if (frame.seq === 1) this.replay.begin();
    if (state.image !== undefined) this.replay.frame(state.image, frame.ops, frame);
    else if (frame.ops.length > 0)
      throw new OracleError("TSO_STORAGE", "the disk has entries, but belongs to no cluster");
    this.#state = state;
  }

  verify(): void {
    const { image } = this.state;
    if (image !== undefined) this.replay.finish(image);
  }

  /** The state in the newest frame. */
  get state(): NodeState {
    invariant(this.#state !== undefined, "a journal has a frame");
    return this.#state;
  }
}

/** Where the entries of a log are. */
export interface EntryFiles {
  readonly disk: Disk;
  /** Of the journal. */
  readonly directory: string;
  readonly extents: Extents;
}

/** As `LogStorage.read`. `last`: the last entry of the log; undefined if there is none. */
export async function readEntries(
  { disk, directory, extents }: EntryFiles,
  { after, through, maxBytes }: EntryRange,
  last: Slot | undefined,
): Promise<readonly Entry[]> {
  const entries: Entry[] = [];
  const window = new ReadWindow(disk, directory);
  const end = minSlot(through, last ?? slot(0));
  let bytes = 0;
  let next = slot(after + 1);
  while (next <= end) {
    const extent = extents.find(next);
    const found = extent === undefined ? undefined : await window.entries(extent);
    if (found === undefined) break; // compacted in the meantime
    for (const entry of found) {
      if (entry.slot < next || entry.slot > end) continue;
      const previous = entries.at(-1);
      if (entry.slot !== next || (previous !== undefined && !continues(previous.chain, entry)))
        throw new OracleError(
          "TSO_STORAGE",
          `${directory}: entry ${entry.slot} stands where entry ${next} belongs`,
        );
      bytes += entry.record.length;
      if (bytes > maxBytes && entries.length > 0) return entries;
      entries.push(entry);
      next = slot(next + 1);
    }
  }
  return entries;
}
