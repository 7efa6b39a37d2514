/** Copies the feed of one machine to its segments. Both kinds of archive write through it. */
import { OracleError } from "../../../base/errors.ts";
import {
  advanceCursor,
  type CommandItem,
  type Cursor,
  findHead,
  findOldest,
  formatCursor,
  hasCursor,
  itemCodec,
  readItem,
  type StoredItem,
} from "../../../machine/feed.ts";
import type { StoredMachine } from "../../../machine/stored-machine.ts";
import { FEED_TABLE } from "../../../machine/tables/catalog.ts";
import type { Rows } from "../../../machine/tables/rows.ts";
import { openStoredFeed } from "../../replica/stored-feed.ts";
import type { SegmentFile } from "../files/segments.ts";
import type { Backlog } from "./backlog.ts";
import type { SegmentWriter } from "./segment-writer.ts";

/** A defined or a retired machine. */
export type ArchivedMachine = StoredMachine & { readonly name: string };

/** A copy-on-write clone of the feed, which keeps the items that the retention drops later. */
interface Clone {
  readonly rows: Rows;
  /** The item that follows `rows`, if it is too large for the feed. */
  readonly next: Uint8Array | undefined;
  /** The position of the last item, including `next`. */
  readonly through: number;
  /** The clone's share of the backlog. */
  readonly bytes: number;
}

/**
 * The target size of a record, which ends with the item that reaches it. A record takes several
 * turns of the event loop, so it must exceed what commands can write in that time.
 */
const RECORD_BYTES = 8 * 1024 * 1024;
/** The maximum number of items in a record, because collecting them blocks the event loop. */
const RECORD_ITEMS = 8_192;
/** An upper estimate of what an item adds to its writes and numbers in the feed, in bytes. */
const ITEM_BYTES = 256;

export class FeedCopier {
  readonly #machine: ArchivedMachine;
  readonly #writer: SegmentWriter;
  readonly #backlog: Backlog;
  readonly #stopWatching: () => void;
  /** The last durable item. Undefined makes a new archive begin with the oldest retained one. */
  #cursor: Cursor | undefined;
  /** The clones that have unwritten items, oldest first. */
  readonly #clones: Clone[] = [];
  /** The size of all items that commands have added. */
  #addedBytes = 0;
  /** The value of `#addedBytes` up to which the items are durable or cloned. */
  #safeBytes = 0;
  /** The end of the feed at the last capture, and `#addedBytes` at that time. */
  #captured: { readonly cursor: Cursor; readonly addedBytes: number } | undefined;

  /** @param machine must have a current state, or `after` would appear to be a lost cursor */
  constructor(
    machine: ArchivedMachine,
    writer: SegmentWriter,
    after: Cursor | undefined,
    backlog: Backlog,
  ) {
    this.#machine = machine;
    this.#writer = writer;
    this.#cursor = after;
    this.#backlog = backlog;
    if (this.isBehind) this.#clone(openStoredFeed(machine).rows, undefined);
    this.#stopWatching = machine.watchCommands((call) => this.#beforeCommand(call));
  }

  /** Whether the feed has anything that is not durable yet. */
  get isBehind(): boolean {
    const head = findHead(openStoredFeed(this.#machine).rows);
    return this.#cursor === undefined || formatCursor(head) !== formatCursor(this.#cursor);
  }

  /** Marks the present end of the feed for `flush`, and returns its cursor. */
  capture(): Cursor {
    const cursor = findHead(openStoredFeed(this.#machine).rows);
    this.#captured = { cursor, addedBytes: this.#addedBytes };
    return cursor;
  }

  /**
   * Makes everything durable that has been captured, and returns the segments that it wrote to.
   * @throws OracleError TSO_CURSOR_LOST if the feed does not continue the archive, or TSO_STORAGE
   */
  async flush(): Promise<readonly SegmentFile[]> {
    if (this.#captured === undefined) return [];
    const { cursor: end, addedBytes } = this.#captured;
    const { rows, seed } = openStoredFeed(this.#machine);
    const files: SegmentFile[] = [];
    if (this.#cursor === undefined) {
      const after = findOldest(this.#clones[0]?.rows ?? rows);
      files.push(await this.#writer.append({ seed, after, items: [] }));
      this.#cursor = after;
    }
    while (formatCursor(this.#cursor) !== formatCursor(end)) {
      const { items, last } = this.#readRecord(this.#cursor, end);
      files.push(await this.#writer.append({ seed, after: this.#cursor, items }));
      this.#cursor = last;
    }
    this.#releaseClones(end.position);
    this.#safeBytes = Math.max(this.#safeBytes, addedBytes);
    return files;
  }

  stop(): void {
    this.#stopWatching();
    this.#releaseClones(Number.POSITIVE_INFINITY);
  }

  /**
   * Clones the feed if a command could evict unwritten items. A burst or a single large command can
   * do that, and those are the commands that a user most wants to undo.
   */
  #beforeCommand(call: CommandItem): void {
    const { catalog, tables } = this.#machine.state;
    const rows = tables.get(FEED_TABLE);
    if (catalog.feed === undefined || rows === undefined) return;
    const limit = catalog.feed.retentionBytes / 2;
    let bytes = ITEM_BYTES + call.writes.length + (call.noOpDeletes?.length ?? 0);
    bytes += (call.user?.length ?? 0) + 3 * (call.reason?.length ?? 0);
    for (const { key } of call.numbers) bytes += ITEM_BYTES + 3 * key.length;
    const unsafeBytes = this.#addedBytes - this.#safeBytes + bytes;
    if (unsafeBytes > limit && this.#backlog.hasRoom(unsafeBytes)) {
      if (bytes > limit) {
        this.#addedBytes += bytes;
        return this.#clone(rows, itemCodec.encode({ type: "command", ...call }));
      }
      this.#clone(rows, undefined);
    } else if (this.#clones.length > 0 && !this.#backlog.hasRoom(0)) {
      // The state has grown into the backlog's memory. A gap is better than a full heap.
      this.#releaseClones(Number.POSITIVE_INFINITY);
    }
    this.#addedBytes += bytes;
  }

  #clone(rows: Rows, next: Uint8Array | undefined): void {
    const through = findHead(rows).position + (next === undefined ? 0 : 1);
    const bytes = this.#addedBytes - this.#safeBytes;
    this.#clones.push({ rows: rows.clone(), next, through, bytes });
    this.#backlog.add(bytes);
    this.#safeBytes = this.#addedBytes;
  }

  #releaseClones(through: number): void {
    while (this.#clones[0] !== undefined && this.#clones[0].through <= through) {
      this.#backlog.remove(this.#clones[0].bytes);
      this.#clones.shift();
    }
  }

  #readRecord(after: Cursor, end: Cursor): { items: Uint8Array[]; last: Cursor } {
    const items: Uint8Array[] = [];
    let last = after;
    let bytes = 0;
    do {
      const item = this.#readItem(last);
      items.push(item.bytes);
      bytes += item.bytes.length;
      last = item.cursor;
      this.#releaseClones(last.position);
    } while (last.position < end.position && bytes < RECORD_BYTES && items.length < RECORD_ITEMS);
    return { items, last };
  }

  #readItem(after: Cursor): StoredItem {
    this.#releaseClones(after.position);
    const [clone] = this.#clones;
    const rows = clone?.rows ?? openStoredFeed(this.#machine).rows;
    if (hasCursor(rows, after)) {
      const item = readItem(rows, after);
      if (item !== undefined) return item;
      if (clone?.next !== undefined) {
        return { cursor: advanceCursor(after, clone.next), bytes: clone.next };
      }
    }
    const oldest = findOldest(rows);
    const reason =
      after.position < oldest.position
        ? `but the feed now begins after ${formatCursor(oldest)}. The archive was further behind than the feed's retentionBytes and the free heap allow`
        : "which belongs to another cluster, to a feed that was removed, or to changes that a restore has lost";
    throw new OracleError(
      "TSO_CURSOR_LOST",
      `the archive in ${this.#writer.directory} ends at ${formatCursor(after)}, ${reason}`,
    );
  }
}
