/** The frozen encodings of commands' claims. */
import { expect, test } from "vitest";
import { digestClaim } from "../../../../src/app/calls/claims.ts";
import { ClaimDraft, claimRowCodec, parseClaim } from "../../../../src/machine/claims.ts";
import { copyValue, decodeValue } from "../../../../src/machine/encoding/plain-values.ts";
import { isSilentItem, itemCodec } from "../../../../src/machine/feed.ts";
import { roundCodec } from "../../../../src/machine/round.ts";
import { encodeState, restoreChunk } from "../../../../src/machine/snapshot.ts";
import { createState } from "../../../../src/machine/state.ts";
import { CLAIMS_TABLE } from "../../../../src/machine/tables/catalog.ts";
import { decodeAllWrites, decodeWrites } from "../../../../src/machine/tables/writes.ts";
import fixture from "../../../fixtures/formats/command-claims.json" with { type: "json" };
import { NOW_MS } from "../../../support/app-replica.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";

const RESULT = { position: 0, padding: new Uint8Array(2) };

test("the digests of a claim never change", () => {
  const z = [1, -1.5, 2n, "é", null, undefined, true];
  const input = copyValue("an input", { z, a: new Date(7), b: Uint8Array.of(1), c: {} });
  const withoutUser = digestClaim("order-é", undefined, "append", input);
  expect(withoutUser).toBe("0r27GlGUe2ec_OEOhtca0hgIoC");
  expect(digestClaim("order-é", "alice", "append", input)).toBe(
    `${fixture.digests}.${withoutUser}`,
  );
});

test("a row is read and written identically, with its result or without it", () => {
  const [row, erased] = [fixture.row, fixture.erasedRow].map((hex) => {
    const decoded = claimRowCodec.decode(fromHex(hex));
    expect(toHex(claimRowCodec.encode(decoded))).toBe(hex);
    return decoded;
  });
  expect(row).toMatchObject({ timestampMs: NOW_MS + 2_000, answer: { nowMs: NOW_MS } });
  expect(erased).toEqual({ timestampMs: NOW_MS });
  expect(() => claimRowCodec.decode(fromHex(fixture.row).subarray(0, 9))).toThrow(/WRONG_FORMAT/);
});

test("a round has a claim as its call's first write, and a refused repeat has its format too", () => {
  const round = roundCodec.decode(fromHex(fixture.round));
  expect(toHex(roundCodec.encode(round))).toBe(fixture.round);
  const batch = round.batches[0] ?? expect.unreachable();
  const [{ writes } = expect.unreachable(), ...refused] = batch.calls;
  expect(Array.from(decodeAllWrites(writes), ({ table }) => table)).toEqual([CLAIMS_TABLE, "rows"]);
  expect(Array.from(decodeWrites(writes), ({ table }) => table)).toEqual(["rows"]);
  expect(refused).toMatchObject([{ result: { code: "TSO_CLAIM_DIFFERS" } }]);
  expect(roundCodec.encode({ ...round, batches: [{ ...batch, calls: refused }] })[1]).toBe(6);
});

test.each([
  { hex: fixture.item, format: 5, isSilent: false },
  { hex: fixture.silentItem, format: 6, isSilent: true },
])(
  "a feed item of format $format is read, and written identically",
  ({ hex, format, isSilent }) => {
    const bytes = itemCodec.encode(itemCodec.decode(fromHex(hex)));
    expect([toHex(bytes), bytes[1]]).toEqual([hex, format]);
    expect(isSilentItem({ bytes, cursor: { position: 1, hash: 0 } })).toBe(isSilent);
  },
);

test("a snapshot's claim answers a repeat, and its chunks are written identically", () => {
  const state = createState();
  state.sessions.set("a", { id: { disk: "a", boot: 1, nonce: 1 }, applied: 2, results: new Map() });
  const chunks = [fixture.resultsChunk, fixture.rowsChunk];
  for (const hex of chunks) restoreChunk(state, fromHex(hex));
  expect([...encodeState(state)].filter((chunk) => chunk[1] === 6).map(toHex)).toEqual(chunks);
  const claim = parseClaim(fixture.digests) ?? expect.unreachable();
  const result = new ClaimDraft(state.tables.get(CLAIMS_TABLE)).findResult(claim);
  expect(result?.type === "returned" && decodeValue(result.value)).toEqual(RESULT);
});
