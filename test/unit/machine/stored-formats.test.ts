/** The frozen encodings of client sessions. */
import { expect, test } from "vitest";
import { roundCodec } from "../../../src/machine/round.ts";
import { encodeState, restoreChunk } from "../../../src/machine/snapshot.ts";
import { createState } from "../../../src/machine/state.ts";
import fixture from "../../fixtures/formats/clients.json" with { type: "json" };
import { fromHex, toHex } from "../../support/decoding.ts";

/** Restores a chunk of format 3, and checks that it is written identically. */
function restoreClients(hex: string) {
  const state = createState();
  restoreChunk(state, fromHex(hex));
  expect(fromHex(hex)[1]).toBe(3);
  expect([...encodeState(state)].map(toHex).at(-1)).toBe(hex);
  return state.clients;
}

test("a round of format 3 is read, and written identically", () => {
  const round = roundCodec.decode(fromHex(fixture.round));
  expect(fromHex(fixture.round)[1]).toBe(3);
  expect(round.clients).toEqual({
    opened: [{ id: "#cluster/7", user: "shop" }],
    ended: ["#cluster/5"],
  });
  expect(toHex(roundCodec.encode(round))).toBe(fixture.round);
});

test("a snapshot keeps the user, the last serial and the results of a session", () => {
  const session = restoreClients(fixture.chunk).get("#cluster/7");
  expect(session).toMatchObject({ user: "shop", applied: 2 });
  expect([...(session?.results ?? [])]).toMatchObject([
    [1, { type: "returned", value: { 0: 42 } }],
    [2, { type: "failed", code: "TSO_OVERLOADED", detail: "full" }],
  ]);
});

test("a stored chunk without sessions is read", () => {
  const state = createState();
  restoreChunk(state, fromHex(fixture.emptyChunk));
  expect(state.clients.size).toBe(0);
});

test("a state that never had a client is stored in the oldest formats", () => {
  for (const chunk of encodeState(createState())) expect(chunk[1]).toBeLessThan(3);
  expect(roundCodec.encode({ sequences: [], batches: [] })[1]).toBe(1);
});
