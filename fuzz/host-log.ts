/**
 * Fuzzes the records of a host's log, and the messages that they relay to embedded machines. A
 * record must be decoded, or rejected with TSO_WRONG_FORMAT. No message may stop the leader, leave a
 * gap or take effect twice, and a follower must have the leader's rows.
 */
import { deepStrictEqual, ok } from "node:assert";
import { crc32 } from "node:zlib";
import {
  decodeRecord,
  encodeRecord,
  isRecord,
  type LogRecord,
} from "../src/backends/host-log/record.ts";
import type { Codec } from "../src/lib/base/encoding/shape.ts";
import fixture from "../test/fixtures/formats/host-log-embedded.json" with { type: "json" };
import { checkDecoder, fromHex } from "../test/support/decoding.ts";
import { ledger, listMessages } from "../test/support/host-log/defined-ledger.ts";
import { Hosts } from "../test/support/host-log/hosts.ts";
import { main } from "./harness.ts";

/** A record has a prefix, and then the CRC-32 of everything after its head. */
const PREFIX_BYTES = 8;
const HEAD_BYTES = PREFIX_BYTES + 4;
const recordCodec: Codec<LogRecord> = {
  encode: encodeRecord,
  encodePieces: (record) => [encodeRecord(record)],
  decode: decodeRecord,
};

const entries = fixture.entries.map(fromHex);
const offers = listMessages(entries.map((bytes) => ({ bytes })));
deepStrictEqual(await checkMessages(offers), 3, "the valid messages reach their command");

await main({
  name: "host-log",
  // Most entries have no messages, so the repetition gives the leader its share of the inputs.
  corpus: [...entries, ...offers, ...offers, ...offers],
  words: ["c0", "c1", "90", "80", "c400", "9204", "cf001fffffffffffff", "ddffffffff"].map(fromHex),
  run: async (bytes) => {
    if (!isRecord(bytes)) {
      await checkMessages([bytes]);
      return;
    }
    checkDecoder(recordCodec, bytes);
    if (bytes.length < HEAD_BYTES) return;
    const view = new DataView(bytes.buffer, bytes.byteOffset);
    view.setUint32(PREFIX_BYTES, crc32(bytes.subarray(HEAD_BYTES)));
    if (checkDecoder(recordCodec, bytes) === "refused") return;
    const { body } = decodeRecord(bytes);
    if (body.type === "messages") await checkMessages(body.messages);
  },
});

/** Relays each message twice to a new leader, and returns the number of invoices that result. */
async function checkMessages(messages: readonly Uint8Array[]): Promise<number> {
  using hosts = new Hosts();
  const leader = await hosts.startEmbedded({ ledger }, { init: true });
  await leader.app.machines.ledger.issue("first");
  const follower = await hosts.startEmbedded({ ledger });
  const read = ({ app }: typeof leader) =>
    app.read((views) => [...views.ledger.invoices.entries()]);
  const relay = async (message: Uint8Array) => {
    ok(follower.log.relay.send(message));
    for (const { log } of [follower, leader]) await log.barrier();
    await hosts.pass(50);
    return read(leader);
  };
  for (const message of messages) {
    deepStrictEqual(await relay(message), await relay(message), "a message has had two effects");
  }
  const last = Number(await leader.app.machines.ledger.issue("last"));
  const invoices = await read(leader);
  deepStrictEqual(invoices.length, last, "the series has a gap");
  deepStrictEqual(await read(follower), invoices, "the nodes differ");
  return last - 2;
}
