/** What an archive can read of the commands that ran before it was open. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { Backlog } from "../../../../src/app/archive/writing/backlog.ts";
import { FeedBuffer } from "../../../../src/app/archive/writing/feed-buffer.ts";
import {
  appendItem,
  type CommandItem,
  createFeed,
  findHead,
  itemCodec,
} from "../../../../src/machine/feed.ts";
import { FEED_TABLE } from "../../../../src/machine/tables/catalog.ts";
import { property } from "../../../support/property.ts";

const feed = { seed: 1, retentionBytes: 4_000 };

/** A command that arrives in a snapshot is never applied on this node. */
const command = fc.record({
  bytes: fc.constantFrom(1, 700, 1_500, 3_000, 5_000),
  inSnapshot: fc.noBias(fc.nat(9)).map((draw) => draw === 0),
});

property(
  "an archive gets all commands after its end, or learns of the gap before it continues",
  fc.property(
    fc.array(command, { maxLength: 20, size: "max" }),
    fc.constantFrom(0, 10_000, Number.POSITIVE_INFINITY),
    fc.nat(),
    (commands, roomBytes, draw) => {
      const rows = createFeed(feed.seed);
      const listeners = new Set<(call: CommandItem) => void>();
      const machine = {
        state: { catalog: { feed }, tables: new Map([[FEED_TABLE, rows]]) },
        watchFeed({ beforeCommand: listener }: { beforeCommand: (call: CommandItem) => void }) {
          listeners.add(listener);
          return () => listeners.delete(listener);
        },
      };
      const backlog = new Backlog(() => roomBytes);
      const buffer = new FeedBuffer(machine as never, backlog);
      const cursors = [findHead(rows)];
      for (const [index, { bytes, inSnapshot }] of commands.entries()) {
        const writes = new Uint8Array(bytes);
        const call = { command: "put", timestamp: BigInt(index), nowMs: 0, numbers: [], writes };
        if (!inSnapshot) for (const listener of listeners) listener(call);
        appendItem(rows, itemCodec.encode({ type: "command", ...call }), feed.retentionBytes);
        cursors.push(findHead(rows));
      }

      const [end = expect.fail("no cursor"), ...missing] = cursors.slice(draw % cursors.length);
      const canContinue = buffer.hasAllAfter(end);
      const mayHaveGap = Number.isFinite(roomBytes) || commands.some((each) => each.inSnapshot);
      if (!mayHaveGap) expect(canContinue).toBe(true);

      const start = canContinue ? end : findHead(rows);
      buffer.keepAfter(start);
      const read = [];
      for (let item = buffer.take(start); item; item = buffer.take(item.cursor)) {
        read.push(item.cursor);
      }
      expect(read).toEqual(canContinue ? missing : []);
      expect(backlog.isEmpty).toBe(true);
    },
  ),
  { runs: 500, quickRuns: 100 },
);
