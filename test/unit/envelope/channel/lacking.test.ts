/**
 * Whether all members have a channel is checked when a proposal is admitted, not when it begins to
 * wait.
 */
import { expect, test } from "vitest";
import { channel } from "../../../../src/envelope/channel.ts";
import { entryOutcomeCodec } from "../../../../src/envelope/frame.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import type { NodeId, Slot } from "../../../../src/lib/base/ids.ts";
import type { ReplicatedLog } from "../../../../src/log.ts";

test("a member that begins to lack the channel never receives entries that waited", async () => {
  const asked = Promise.withResolvers<void>();
  const decided = Promise.withResolvers<void>();
  const lacking: NodeId[] = [];
  let appended = 0;
  /** A host's own log, which decides when the test says so. */
  const log: ReplicatedLog = {
    propose: async () => {
      appended += 1;
      asked.resolve();
      await decided.promise;
      const result = entryOutcomeCodec.encode({ type: "applied", results: [new Uint8Array()] });
      return { type: "applied", slot: appended as Slot, epoch: epoch(1n), result };
    },
    barrier: () => Promise.resolve(),
    confirm: () => Promise.resolve(true),
    leadership: async function* () {},
    membersWithoutChannel: () => lacking,
  };
  const audit = channel(log, "audit", { windowEntries: 1 });
  const first = audit.propose(new Uint8Array(1));
  const second = audit.propose(new Uint8Array(1));
  await asked.promise;
  lacking.push(3 as NodeId);
  decided.resolve();
  expect(await first).toMatchObject({ type: "applied" });
  expect(await second).toMatchObject({ type: "not-applied", reason: "channel-unknown" });
  expect(appended).toBe(1);
  lacking.pop();
  expect(await audit.propose(new Uint8Array(1)), "its place is free again").toMatchObject({
    type: "applied",
  });
});
