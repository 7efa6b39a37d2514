/**
 * Consumers and an archive read a small feed, each at its own speed, while rounds of any size are in
 * flight. A consumer without `rebuild` and the archive must find every change.
 */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { listSegments, salvageItems } from "../../../src/app/archive/files/segments.ts";
import { Backlog } from "../../../src/app/archive/writing/backlog.ts";
import { FeedBuffer } from "../../../src/app/archive/writing/feed-buffer.ts";
import { FeedCopier } from "../../../src/app/archive/writing/feed-copier.ts";
import { SegmentWriter } from "../../../src/app/archive/writing/segment-writer.ts";
import { openStoredFeed } from "../../../src/app/replica/stored-feed.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { canShorten, listBacklogs } from "../../../src/machine/backlog.ts";
import {
  CURSOR_COMMAND,
  type CursorInput,
  encodeCursorInput,
} from "../../../src/machine/built-ins/cursors.ts";
import {
  type Cursor,
  findHead,
  formatCursor,
  hasCursor,
  itemCodec,
  readItem,
} from "../../../src/machine/feed.ts";
import { EMPTY_ROUND, type Round } from "../../../src/machine/round.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { encodeOrder, Journal } from "../../support/app/journal.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

/** What the feed adds to an item's bytes. */
const ROW_BYTES = 64;
const ARCHIVE = "/archive";
const session = { disk: "disk", boot: 1, nonce: 1 };

const MARKS = {
  overtaken: "the slowest consumer changes while the feed has grown",
  rebuilt: "a consumer with rebuild loses its cursor, while another one holds the feed",
  ahead: "a consumer on the follower is ahead of the leader",
  refused: "a backlog at the limit refuses a command",
  shortened: "the feed is shortened while several consumers lag",
  shrunk: "the feed is shortened before the archive has its changes",
  buffered: "the feed drops a change during a flush that has not covered it",
  twice: "the feed is overrun twice during one flush",
  large: "a change exceeds the retention during a flush",
};
const reached = new Reached();

/** The changes that a consumer handles in one step. It stalls, keeps pace or catches up. */
const handles = fc.constantFrom(0, 0, 1, 3, 1_000, 1_000);
const step = fc.record({
  /** The numbers that each command takes, which determine the size of its change. */
  counts: fc.oneof(
    fc.array(fc.constantFrom(1, 1, 1, 40, 400), { maxLength: 3 }),
    fc.array(fc.constantFrom(1, 1, 40), { minLength: 4, maxLength: 10 }),
    fc.array(fc.constantFrom(150, 250), { minLength: 1, maxLength: 4 }),
  ),
  handles: fc.tuple(handles, handles, handles),
  /** The rounds that the leader then applies. */
  applies: fc.nat(2),
  /** The operations of the archive's disk that finish. */
  operations: fc.constantFrom(0, 0, 1, 1_000, 1_000),
  /** Whether an idle archive begins a flush. */
  flushes: fc.constantFrom(false, true, true),
  shortens: fc.constantFrom(false, true, true),
});
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

const setup = fc.record({
  retentionBytes: fc.constantFrom(600, 1_500, 5_000, 5_000),
  limitBytes: fc.constantFrom(6_000, Infinity, Infinity),
  /** Whether each consumer can rebuild, and the step in which it begins. */
  consumers: fc.array(
    fc.record({ canRebuild: fc.constantFrom(false, false, true), from: fc.constantFrom(0, 0, 4) }),
    { maxLength: 3, size: "max" },
  ),
});
type Setup = typeof setup extends fc.Arbitrary<infer T> ? T : never;

interface Consumer {
  readonly name: string;
  readonly canRebuild: boolean;
  cursor: Cursor;
  stored: Cursor | undefined;
}

/** The consumers and the archive are on a follower, which applies each round before the leader. */
class Readers {
  readonly #leader = new Journal();
  readonly #follower = new Journal();
  readonly #setup: Setup;
  readonly #pending: Round[] = [];
  readonly #consumers: Consumer[] = [];
  readonly #disk = new FaultyDisk();
  readonly #backlog = new Backlog(() => Infinity);
  readonly #buffer: FeedBuffer;
  /** The operations of the disk that are waiting. */
  readonly #stalls: (() => void)[] = [];
  #copier: FeedCopier | undefined;
  #flush: { overruns: number; next: Cursor } | undefined;
  /** The end of the last flush that has begun. */
  #archived: Cursor;
  #failure: unknown;
  #slowest: string | undefined;
  #serial = 0;

  constructor(setup: Setup) {
    this.#setup = setup;
    this.#setRetention();
    this.#archived = findHead(this.#feed);
    this.#buffer = new FeedBuffer(this.#follower.machine, this.#backlog);
  }

  get #feed() {
    return openStoredFeed(this.#follower.machine).rows;
  }

  get #hasGrown(): boolean {
    const { feed } = this.#leader.machine.state.catalog;
    return feed?.retentionBytes !== this.#setup.retentionBytes;
  }

  async openArchive(): Promise<void> {
    const writer = await SegmentWriter.open(ARCHIVE, { disk: this.#disk, logger: silentLogger });
    this.#copier = new FeedCopier(this.#buffer, writer, findHead(this.#feed));
    this.#disk.before = ({ name }) =>
      name === "datasync" || name === "write"
        ? new Promise((resolve) => this.#stalls.push(resolve))
        : undefined;
  }

  async take(
    at: number,
    { counts, handles, applies, operations, flushes, shortens }: Step,
  ): Promise<void> {
    for (const [index, { canRebuild, from }] of this.#setup.consumers.entries()) {
      const cursor = findHead(this.#feed);
      if (from === at) {
        this.#consumers.push({ name: `${index}`, canRebuild, cursor, stored: undefined });
      }
    }
    this.#runRound(counts);
    this.#apply(applies);
    this.#checkBacklogs();
    for (const [index, consumer] of this.#consumers.entries()) {
      for (let done = 0; done < (handles[index] ?? 0); done++) {
        const item = readItem(this.#feed, consumer.cursor);
        if (item === undefined) break;
        consumer.cursor = item.cursor;
      }
    }
    if (shortens) this.#shorten();
    if (flushes || this.#flush !== undefined) await this.#archive(operations);
  }

  async checkArchive(): Promise<void> {
    for (let flushes = 0; flushes < 2; flushes++) await this.#archive(Infinity);
    const timestamps = [];
    for (const { path } of await listSegments(this.#disk, ARCHIVE)) {
      for (const bytes of salvageItems(await this.#disk.read(path))) {
        timestamps.push(Object(itemCodec.decode(bytes)).timestamp);
      }
    }
    const rows = this.#follower.readRows().map(({ timestamp }) => timestamp);
    assert.deepEqual(timestamps, rows, "the archive has every change, once and in order");
    assert(this.#backlog.isEmpty, "an archive that is current holds no memory");
  }

  #runRound(counts: readonly number[]): void {
    const orders = counts.map((count, at) => {
      const order = { id: this.#serial + at, counts: [count], resultBytes: 0 };
      return { command: "append", input: encodeOrder({ ...order, ending: "return" }) };
    });
    const saves = this.#consumers.map((consumer) => {
      const { name, canRebuild, stored } = consumer;
      const cursor = formatCursor(consumer.cursor);
      const input: CursorInput = stored
        ? { type: "save", name, canRebuild, claim: 0n, cursor, error: undefined }
        : { type: "create", name, canRebuild, initial: cursor };
      const { position } = findHead(openStoredFeed(this.#leader.machine).rows);
      if (!canRebuild && consumer.cursor.position > position) reached.note(MARKS.ahead);
      consumer.stored = consumer.cursor;
      return { command: CURSOR_COMMAND, input: encodeCursorInput(input) };
    });
    const feedLimit = { findBytes: () => this.#setup.limitBytes, adviseIfNotRun: () => "" };
    const fork = this.#leader.createFork({ timestamp: BigInt(this.#serial + 1), feedLimit });
    for (const round of this.#pending) fork.assume(round);
    const after = this.#serial;
    const calls = [...orders, ...saves].map((call) => ({ ...call, serial: ++this.#serial }));
    fork.run({ session, waitingFrom: after + 1, after, calls });
    const round = fork.finish();
    for (const { result } of round.batches.flatMap((batch) => batch.calls)) {
      if (result.type === "returned") continue;
      const isHeld = this.#consumers.some(({ canRebuild }) => !canRebuild);
      assert(isHeld, "a consumer with rebuild and an archive stop no command");
      reached.note(MARKS.refused);
    }
    this.#pending.push(round);
    this.#follower.commit(round);
    // Nothing builds on a round with a catalog.
    if (round.catalog !== undefined) this.#apply(Infinity);
    if (this.#flush && counts.includes(400) && !this.#hasGrown) reached.note(MARKS.large);
  }

  #apply(count: number): void {
    for (const round of this.#pending.splice(0, count)) this.#leader.commit(round);
  }

  #checkBacklogs(): void {
    const feed = this.#feed;
    const expected = this.#consumers.flatMap((consumer) => {
      const { name, canRebuild, stored = assert.fail() } = consumer;
      if (!hasCursor(feed, stored)) {
        assert(canRebuild, `the feed has dropped a change that consumer ${name} has not handled`);
        if (this.#hasGrown) reached.note(MARKS.rebuilt);
        consumer.cursor = findHead(feed);
        return [];
      }
      let bytes = 0;
      for (let item = readItem(feed, stored); item; item = readItem(feed, item.cursor)) {
        bytes += item.bytes.length + ROW_BYTES;
      }
      return [[name, bytes] as const];
    });
    const backlogs = listBacklogs(this.#follower.machine.state.tables);
    const found = new Map(backlogs.map(({ name, bytes }) => [name, bytes]));
    assert.deepEqual(found, new Map(expected), "a backlog is the size of the unhandled changes");
    const slowest = backlogs.find(({ isHeld }) => isHeld)?.name;
    if (this.#hasGrown && slowest !== (this.#slowest ?? slowest)) reached.note(MARKS.overtaken);
    this.#slowest = slowest;
  }

  /** Returns to the declared retention when the leader would. */
  #shorten(): void {
    if (!this.#hasGrown) return;
    this.#apply(Infinity);
    const { tables } = this.#leader.machine.state;
    if (!canShorten(tables, this.#setup.retentionBytes)) return;
    const lagging = listBacklogs(tables).filter(({ bytes }) => bytes > 0);
    if (lagging.length > 1) reached.note(MARKS.shortened);
    this.#setRetention();
    if (!hasCursor(this.#feed, this.#archived)) reached.note(MARKS.shrunk);
    this.#checkBacklogs();
  }

  #setRetention(): void {
    const feed = { seed: 1, retentionBytes: this.#setup.retentionBytes };
    const round = { ...EMPTY_ROUND, catalog: { ...this.#leader.machine.state.catalog, feed } };
    for (const each of [this.#leader, this.#follower]) each.commit(round);
  }

  /** Begins a flush unless one is in flight, and lets some operations of the disk finish. */
  async #archive(operations: number): Promise<void> {
    const copier = this.#copier ?? assert.fail();
    const flush = this.#flush;
    if (flush === undefined) {
      this.#archived = copier.capture();
      this.#flush = { overruns: 0, next: this.#archived };
      copier.flush().then(
        () => this.#endFlush(undefined),
        (error) => this.#endFlush(error),
      );
    } else if (!hasCursor(this.#feed, flush.next)) {
      flush.next = findHead(this.#feed);
      reached.note(++flush.overruns > 1 ? MARKS.twice : MARKS.buffered);
    }
    await setImmediate();
    for (let left = operations; left > 0 && this.#flush !== undefined; left--) {
      this.#stalls.shift()?.();
      await setImmediate();
    }
    assert.equal(this.#failure, undefined, `a slow archive loses a change: ${this.#failure}`);
  }

  #endFlush(failure: unknown): void {
    this.#flush = undefined;
    this.#failure = failure;
  }
}

property(
  "consumers and a slow archive find every change in a small feed, whatever their speeds",
  fc.property(
    fc.noBias(setup),
    fc.noBias(fc.array(step, { maxLength: 25, size: "max" })),
    async (setup, steps) => {
      const readers = new Readers(setup);
      await readers.openArchive();
      for (const [at, each] of steps.entries()) await readers.take(at, each);
      await readers.checkArchive();
    },
  ),
  { runs: 400, quickRuns: 200, afterRuns: reached.require(200, Object.values(MARKS)) },
);
