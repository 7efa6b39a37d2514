/**
 * Fuzzes the claims of commands. Each input is tried as a stored row, as the writes of a call, as a
 * feed item or a round, and as the name of a call from another node.
 */
import { deepStrictEqual, ok } from "node:assert";
import { claimRowCodec, readClaimTimes } from "../src/machine/claims.ts";
import { itemCodec } from "../src/machine/feed.ts";
import { roundCodec } from "../src/machine/round.ts";
import { toStoredRow } from "../src/machine/tables/rows.ts";
import { decodeAllWrites, decodeWrites, hasClaim } from "../src/machine/tables/writes.ts";
import fixture from "../test/fixtures/formats/command-claims.json" with { type: "json" };
import { encodeOrder, Journal } from "../test/support/app/journal.ts";
import { checkDecoder, fromHex, unlessWrongFormat } from "../test/support/decoding.ts";
import { main } from "./harness.ts";

const { digests, ...encodings } = fixture;
const INPUT = encodeOrder({ id: 0, ending: "return", counts: [1], resultBytes: 2 });
const NAMES = [`append+claim=${digests}`, `append+new+claim=${digests}@alice`];
const calls = roundCodec.decode(fromHex(fixture.round)).batches.flatMap((batch) => batch.calls);

await main({
  name: "app-claims",
  corpus: [
    ...Object.values(encodings).map(fromHex),
    ...calls.map(({ writes }) => writes),
    ...NAMES.map((name) => Buffer.from(name)),
  ],
  words: ["#claims", "+claim=", "+", "@", "é"].map((word) => Buffer.from(word)),
  run: (bytes) => {
    if (checkDecoder(claimRowCodec, bytes) === "decoded") {
      const { timestampMs, answer } = claimRowCodec.decode(bytes);
      deepStrictEqual(readClaimTimes(toStoredRow(bytes)), { timestampMs, nowMs: answer?.nowMs });
    }
    checkDecoder(roundCodec, bytes);
    checkDecoder(itemCodec, bytes);
    checkWrites(bytes);
    checkCall(Buffer.from(bytes).toString());
  },
});

function checkWrites(bytes: Uint8Array): void {
  const visible = unlessWrongFormat(() => [...decodeWrites(bytes)]);
  const all = unlessWrongFormat(() => [...decodeAllWrites(bytes)]);
  if (all !== undefined) deepStrictEqual(visible, all.slice(hasClaim(bytes) ? 1 : 0));
}

/** A call that names a claim is either refused, or takes effect once. */
function checkCall(command: string): void {
  if (!command.startsWith("append+")) return;
  const journal = new Journal();
  for (const serial of [1, 2]) {
    const fork = journal.createFork({ timestamp: BigInt(serial) });
    const session = { disk: "a", boot: 1, nonce: 1 };
    fork.run({ session, waitingFrom: 1, after: 0, calls: [{ serial, command, input: INPUT }] });
    journal.commit(fork.finish());
  }
  ok(journal.readRows().length <= 1);
}
