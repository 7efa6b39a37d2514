/** Copies the feed of one machine to its segments. Both kinds of archive write through it. */
import { OracleError } from "../../base/errors.ts";
import {
  advanceCursor,
  type CommandItem,
  type Cursor,
  findHead,
  findOldest,
  formatCursor,
  itemCodec,
  readItem,
} from "../../machine/feed.ts";
import { FEED_TABLE } from "../../machine/tables/catalog.ts";
import type { Rows } from "../../machine/tables/rows.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import type { SegmentFile, SegmentWriter } from "./segment-writer.ts";

/** A copy-on-write clone of the feed, which keeps the items that the retention drops later. */
interface Captured {
  readonly rows: Rows;
  readonly seed: number;
  /** The item that follows `rows`, if it is too large for the feed. */
  readonly next: Uint8Array | undefined;
}

/** The target size of a record, which ends with the item that reaches it. */
const RECORD_BYTES = 256 * 1024;
/** An upper estimate of what an item adds to its writes and numbers in the feed, in bytes. */
const ITEM_BYTES = 256;
/**
 * The maximum size of the changes that are kept in memory beyond the feed's retention. It fits into
 * one record.
 */
const BACKLOG_BYTES_MAX = 128 * 1024 * 1024;

export class FeedCopier {
  readonly #machine: DefinedMachine;
  readonly #writer: SegmentWriter;
  readonly #stopWatching: () => void;
  /** The last durable item. Undefined makes a new archive begin with the oldest retained one. */
  #cursor: Cursor | undefined;
  /** The clones that `flush` has yet to write, oldest first. */
  readonly #captured: Captured[] = [];
  #backlogBytes = 0;
  /** The size of the items that commands have added to the feed since the last clone. */
  #addedBytes = 0;

  /** @param machine must have a current state, or `after` would appear to be a lost cursor */
  constructor(machine: DefinedMachine, writer: SegmentWriter, after: Cursor | undefined) {
    this.#machine = machine;
    this.#writer = writer;
    this.#cursor = after;
    this.#stopWatching = machine.watchCommands((call) => this.#beforeCommand(call));
  }

  /** Whether the feed has anything that is not durable yet. */
  get isBehind(): boolean {
    const head = findHead(this.#machine.openStoredFeed().rows);
    return this.#cursor === undefined || formatCursor(head) !== formatCursor(this.#cursor);
  }

  /** Marks the present end of the feed for `flush`, and returns its cursor. */
  capture(): Cursor {
    const { rows, seed } = this.#machine.openStoredFeed();
    this.#keep({ rows: rows.clone(), seed, next: undefined });
    return findHead(rows);
  }

  /**
   * Makes everything durable that has been captured, and returns the segments that it wrote to.
   * @throws OracleError TSO_CURSOR_LOST if the feed does not continue the archive, or TSO_STORAGE
   */
  async flush(): Promise<readonly SegmentFile[]> {
    const files: SegmentFile[] = [];
    const backlogBytes = this.#backlogBytes;
    for (const { rows, seed, next } of this.#captured.splice(0)) {
      const append = async (after: Cursor, items: readonly Uint8Array[]): Promise<Cursor> => {
        files.push(await this.#writer.append({ seed, after, items }));
        this.#cursor = items.reduce(advanceCursor, after);
        return this.#cursor;
      };
      let cursor = this.#cursor ?? (await append(findOldest(rows), []));
      for (
        let items = this.#read(rows, cursor);
        items.length > 0;
        items = this.#read(rows, cursor)
      ) {
        cursor = await append(cursor, items);
      }
      if (next !== undefined) await append(cursor, [next]);
    }
    this.#backlogBytes -= backlogBytes;
    return files;
  }

  stop(): void {
    this.#stopWatching();
  }

  /**
   * Clones the feed if a command could evict unwritten items. A burst or a single large command can
   * push items out of the feed before the next flush. Those are the commands that a user most wants
   * to undo, so the feed is cloned before they are added.
   */
  #beforeCommand(call: CommandItem): void {
    const { catalog, tables } = this.#machine.state;
    const rows = tables.get(FEED_TABLE);
    if (catalog.feed === undefined || rows === undefined) return;
    const { seed, retentionBytes } = catalog.feed;
    let bytes = ITEM_BYTES + call.writes.length;
    for (const { key } of call.numbers) bytes += ITEM_BYTES + 3 * key.length;
    const backlogBytes = this.#backlogBytes + this.#addedBytes + bytes;
    if (this.#addedBytes + bytes > retentionBytes / 2 && backlogBytes <= BACKLOG_BYTES_MAX) {
      const isLarge = bytes > retentionBytes / 2;
      const next = isLarge ? itemCodec.encode({ type: "command", ...call }) : undefined;
      this.#backlogBytes = backlogBytes;
      this.#keep({ rows: rows.clone(), seed, next });
      if (isLarge) return;
    }
    this.#addedBytes += bytes;
  }

  #keep(captured: Captured): void {
    this.#captured.push(captured);
    this.#addedBytes = 0;
  }

  #read(rows: Rows, after: Cursor): readonly Uint8Array[] {
    const items: Uint8Array[] = [];
    try {
      let bytes = 0;
      for (let item = readItem(rows, after); item; item = readItem(rows, item.cursor)) {
        items.push(item.bytes);
        bytes += item.bytes.length;
        if (bytes >= RECORD_BYTES) break;
      }
      return items;
    } catch (cause) {
      if (!(cause instanceof OracleError && cause.code === "TSO_CURSOR_LOST")) throw cause;
      const oldest = findOldest(rows);
      const reason =
        after.position < oldest.position
          ? `but the feed now begins after ${formatCursor(oldest)}, so retentionBytes may be too low`
          : "which belongs to another cluster, to a feed that was removed, or to changes that a restore has lost";
      throw new OracleError(
        "TSO_CURSOR_LOST",
        `the archive in ${this.#writer.directory} ends at ${formatCursor(after)}, ${reason}`,
        { cause },
      );
    }
  }
}
