/**
 * Writes archives that have segments but no bases, as `node.archive` did up to 0.11.0. They are
 * restored on top of a backup file. `fixtures/released/0.11.0/node-archive.tgz` has a real one.
 */
import { join } from "node:path";
import { Backlog } from "../../../src/app/archive/writing/backlog.ts";
import { FeedBuffer } from "../../../src/app/archive/writing/feed-buffer.ts";
import { FeedCopier } from "../../../src/app/archive/writing/feed-copier.ts";
import { SegmentWriter } from "../../../src/app/archive/writing/segment-writer.ts";
import type { AppNode } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import type { Disk } from "../../../src/lib/disk/disk.ts";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";

interface FeedOptions {
  readonly directory: string;
  readonly disk?: Disk;
  readonly segmentBytes?: number;
  /** Follows the feed until it is aborted. Without it, only the changes so far are written. */
  readonly signal?: AbortSignal;
}

/** Appends a machine's changes to its segments, starting with a new one. */
export async function appendFeed(
  { parts: { application } }: Pick<AppNode, "parts">,
  name: string,
  { directory, disk = nodeDisk, segmentBytes, signal = AbortSignal.abort() }: FeedOptions,
): Promise<void> {
  const { reads } = application;
  const { machine } = application.findMachine(name);
  const parts = { disk, segmentBytes, logger: silentLogger };
  const writer = await SegmentWriter.open(join(directory, name), parts);
  const buffer = new FeedBuffer(machine, new Backlog(() => 2 ** 30));
  try {
    const end = await writer.findEnd();
    const limits = { deadlineMs: 60_000, signal: undefined };
    const { seed } = await reads.startLoop(() => machine.openFeed(), limits);
    const after = end ?? buffer.oldest;
    const copier = new FeedCopier(buffer, writer, after);
    if (end === undefined) await writer.append({ seed, after, items: [] });
    for (let isLast = false; !isLast;) {
      isLast = signal.aborted;
      const { position } = copier.capture();
      await copier.flush();
      if (signal.aborted || buffer.mark().cursor.position > position) continue;
      await reads.nextChange(signal).catch((error: unknown) => {
        if (error !== signal.reason) throw error;
      });
    }
  } finally {
    buffer.close();
    await writer.close();
  }
}
