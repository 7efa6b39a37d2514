/** Rounds in flight, of any sizes, never drop a change after a stored cursor. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { listBacklogs } from "../../../src/machine/backlog.ts";
import {
  CURSOR_COMMAND,
  type CursorInput,
  encodeCursorInput,
} from "../../../src/machine/built-ins/cursors.ts";
import { type Cursor, findHead, formatCursor, readItem } from "../../../src/machine/feed.ts";
import { EMPTY_ROUND, type Round } from "../../../src/machine/round.ts";
import { FEED_TABLE } from "../../../src/machine/tables/catalog.ts";
import { encodeOrder, Journal } from "../../support/app/journal.ts";
import { property } from "../../support/property.ts";

const RETENTION = 600;
/** What the feed adds to an item's bytes. */
const ROW_BYTES = 64;
const session = { disk: "disk", boot: 1, nonce: 1 };

const steps = fc.array(
  fc.record({
    /** The numbers that each command takes, which determine the size of its change. */
    counts: fc.array(fc.oneof(fc.constant(1), fc.integer({ min: 1, max: 400 })), { maxLength: 6 }),
    /** The changes that the consumer handles first. */
    handles: fc.nat(8),
    /** The rounds that the leader then applies. */
    applies: fc.nat(2),
  }),
  { maxLength: 25 },
);

property(
  "a consumer on a follower that is ahead of the leader finds every change",
  fc.property(steps, (drawn) => {
    const leader = new Journal();
    const follower = new Journal();
    const { catalog } = leader.machine.state;
    const feed = { seed: 1, retentionBytes: RETENTION };
    const pending: Round[] = [];
    let serial = 0;
    const run = (calls: readonly { command: string; input: Uint8Array }[]) => {
      const fork = leader.createFork({ timestamp: BigInt(serial + 1) });
      for (const round of pending) fork.assume(round);
      const after = serial;
      const numbered = calls.map((call) => ({ ...call, serial: ++serial }));
      fork.run({ session, waitingFrom: after + 1, after, calls: numbered });
      const round = fork.finish();
      pending.push(round);
      follower.commit(round);
      // Nothing builds on a round with a catalog.
      if (round.catalog !== undefined) apply(pending.length);
    };
    const apply = (count: number) => {
      for (const round of pending.splice(0, count)) leader.commit(round);
    };
    const toCall = (input: CursorInput) => ({
      command: CURSOR_COMMAND,
      input: encodeCursorInput(input),
    });
    const openFeed = () => follower.machine.state.tables.get(FEED_TABLE) ?? expect.unreachable();
    for (const each of [leader, follower]) {
      each.commit({ ...EMPTY_ROUND, catalog: { ...catalog, feed } });
    }

    let cursor: Cursor = findHead(openFeed());
    let store = toCall({ type: "create", name: "email", initial: formatCursor(cursor) });
    for (const { counts, handles, applies } of drawn) {
      const orders = counts.map((count, at) => {
        const id = serial + at;
        const input = encodeOrder({ id, ending: "return", counts: [count], resultBytes: 0 });
        return { command: "append", input };
      });
      run([...orders, store]);
      apply(applies);
      let bytes = 0;
      // Reading throws if the feed has dropped a change.
      for (
        let item = readItem(openFeed(), cursor);
        item;
        item = readItem(openFeed(), item.cursor)
      ) {
        bytes += item.bytes.length + ROW_BYTES;
      }
      expect(listBacklogs(follower.machine.state.tables)).toMatchObject([{ bytes }]);
      for (let done = 0; done < handles; done++) {
        cursor = readItem(openFeed(), cursor)?.cursor ?? cursor;
      }
      const progress = { cursor: formatCursor(cursor), error: undefined };
      store = toCall({ type: "save", name: "email", claim: 0n, ...progress });
    }
  }),
  { runs: 150, quickRuns: 50 },
);
