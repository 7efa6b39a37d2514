import { expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import { entryOutcomeCodec, frameCodec } from "../../../src/envelope/frame.ts";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { Slot } from "../../../src/lib/base/ids.ts";
import type { AppliedAt } from "../../../src/log.ts";
import { ListMachine } from "../../support/paxos/node-world.ts";

const at = (slot: number): AppliedAt => ({ slot: slot as Slot, epoch: epoch(1n), earlier: [] });

test("a log that began without an envelope stops a node with one, so that no state is lost", () => {
  const app = new ListMachine();
  expect(() => envelope({ app }).apply(encodeUtf8("of the time before"), at(2))).toThrow(
    /TSO_WRONG_FORMAT: entry 2 is not an envelope entry, and no envelope entry precedes it: either the log was started by a machine without an envelope/,
  );
});

test("later in the log, a malformed entry is refused without effect", () => {
  const app = new ListMachine();
  const machine = envelope({ app });
  machine.apply(frameCodec.encode([{ channel: "app", command: encodeUtf8("a") }]), at(2));
  expect(entryOutcomeCodec.decode(machine.apply(encodeUtf8("none"), at(3)))).toMatchObject({
    type: "malformed",
  });
  expect(app.commands).toEqual(["a"]);
});

test("the warning about a malformed entry does not hide one that can make nodes differ", () => {
  const machine = envelope({ app: new ListMachine(), other: new ListMachine() });
  const parts = ["app", "other"].map((channel) => ({ channel, command: encodeUtf8("a") }));
  machine.apply(frameCodec.encode(parts.slice(1)), at(2));
  machine.apply(encodeUtf8("none"), at(3));
  expect(machine.skippedEntryWarning).toContain("entry 3");
  machine.apply(frameCodec.encode(parts), at(4));
  machine.apply(encodeUtf8("none"), at(5));
  expect(machine.skippedEntryWarning).toContain("entry 4");
});
