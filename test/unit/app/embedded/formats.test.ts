/**
 * A frozen log on which a follower has issued the invoices a, b and c of an embedded machine. The
 * consumer `publisher` has handled only the first, and the later snapshot has the first two.
 */
import { expect, test } from "vitest";
import { messageCodec } from "../../../../src/app/members/messages.ts";
import { decodeRecord, encodeRecord } from "../../../../src/backends/host-log/record.ts";
import fixture from "../../../fixtures/formats/host-log-embedded.json" with { type: "json" };
import { fromHex, toHex } from "../../../support/decoding.ts";
import { ledger, listMessages, readInvoices } from "../../../support/host-log/defined-ledger.ts";
import { Hosts } from "../../../support/host-log/hosts.ts";

const entries = fixture.entries.map((hex) => ({ bytes: fromHex(hex) }));

async function relayFrozenMessages(hosts: Hosts): Promise<void> {
  const follower = await hosts.startEmbedded({ ledger });
  for (const message of listMessages(entries)) {
    follower.log.relay.send(message);
    // The next message states that its sender no longer waits for this one.
    await hosts.pass(500);
  }
}

test("the frozen records and messages are written identically", () => {
  const messages = listMessages(entries);
  const rewritten = messages.map((bytes) => messageCodec.encode(messageCodec.decode(bytes)));
  expect(rewritten.map(toHex)).toEqual(messages.map(toHex));
  expect(entries.map(({ bytes }) => toHex(encodeRecord(decodeRecord(bytes))))).toEqual(
    fixture.entries,
  );
});

test("a leader runs the calls in the frozen messages", async () => {
  using hosts = new Hosts();
  const { app, log } = await hosts.startEmbedded({ ledger }, { init: true });
  await log.lead();
  await relayFrozenMessages(hosts);
  expect(await readInvoices(app)).toEqual(["1 a", "2 b", "3 c"]);
});

test.each(["initial", "later"] as const)(
  "the %s snapshot and the frozen entries restore the rows, series, sessions and consumer",
  async (snapshot) => {
    using hosts = new Hosts({ isConsecutive: true });
    for (const { bytes } of entries) await hosts.backend.append(bytes);
    await hosts.backend.saveSnapshot(1, fromHex(fixture.snapshots[snapshot]));
    const { app, log } = await hosts.startEmbedded({ ledger });
    expect(await readInvoices(app)).toEqual(["1 a", "2 b", "3 c"]);

    await log.lead();
    const published: unknown[] = [];
    app.consume("ledger", "publisher", ({ writes }) => void published.push(writes[0]?.key), {
      from: "start",
    });
    await relayFrozenMessages(hosts);
    expect(await app.machines.ledger.issue("d")).toBe(4n);
    await hosts.pass(1_000);
    expect(published).toEqual([2n, 3n, 4n]);
  },
);
