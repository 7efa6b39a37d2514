/** Stored values are protected by checksums, which a server of the previous release ignores. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DamagedValue } from "../../../../src/backends/stores/shared/checksums.ts";
import { type Head, headCodec } from "../../../../src/backends/stores/shared/head.ts";
import { encodeItem, ItemKeys } from "../../../../src/backends/stores/shared/items.ts";
import { inferHead } from "../../../../src/backends/stores/shared/lost-head.ts";
import { pack } from "../../../../src/lib/base/encoding/pack.ts";
import { unpack } from "../../../../src/lib/base/encoding/unpack.ts";
import type { OracleChange } from "../../../../src/oracle/rules/state.ts";
import { tablesOf } from "../../../support/formats.ts";
import { anyClaimChange } from "../../../support/oracle/claim-values.ts";
import { anyChanges } from "../../../support/oracle/oracle-values.ts";
import { property } from "../../../support/property.ts";

const keys = new ItemKeys("/o/");
const keyOf = (item: OracleChange): Buffer => keys.keyOf(item) ?? assert.fail();

const anyMixedChanges = fc
  .tuple(anyChanges, fc.array(anyClaimChange, { maxLength: 3 }))
  .map((lists) => lists.flat());
const anyItems = anyMixedChanges.map((all) => all.filter((each) => keys.keyOf(each) !== undefined));
const anyHead: fc.Arbitrary<Head> = fc
  .tuple(fc.bigInt(1n, 2n ** 63n), fc.nat(), anyMixedChanges)
  .map(([reign, commit, all]) => ({
    reign,
    commit,
    ended: [{ reign: reign - 1n, commit: 4 }],
    changes: all.filter((each) => keys.keyOf(each) === undefined && !each.type.endsWith("dropped")),
  }));

/** Changes each bit in turn, and then the `bits` of each byte. */
function assertDetects(
  value: Uint8Array,
  bits: number,
  read: (value: Uint8Array) => unknown,
): void {
  for (const [at, byte] of value.entries()) {
    for (const mask of [1, 2, 4, 8, 16, 32, 64, 128, bits]) {
      assert.throws(() => read(value.with(at, byte ^ mask)), DamagedValue, `${mask} at ${at}`);
    }
  }
}

const anyBits = fc.integer({ min: 1, max: 255 });

property(
  "an item is read back, and is reported as damaged if any bit or byte changes",
  fc.property(anyItems, anyBits, (items, bits) => {
    for (const item of items) {
      const read = (value: Uint8Array) => keys.itemIn({ key: keyOf(item), value });
      expect(read(encodeItem(item))).toEqual(item);
      assertDetects(encodeItem(item), bits, read);
    }
  }),
  { runs: 100, quickRuns: 15 },
);

property(
  "the head is read back, and is reported as damaged if any bit or byte changes",
  fc.property(anyHead, anyBits, (head, bits) => {
    expect(headCodec.decode(headCodec.encode(head))).toEqual(head);
    assertDetects(headCodec.encode(head), bits, headCodec.decode);
  }),
  { runs: 100, quickRuns: 15 },
);

property(
  "an item is valid under another prefix, but not under another key",
  fc.property(anyItems, (items) => {
    const copies = new ItemKeys("/copy/");
    for (const item of items) {
      const value = encodeItem(item);
      expect(copies.itemIn({ key: copies.keyOf(item) ?? assert.fail(), value })).toEqual(item);
      for (let at = "/o/".length; at < keyOf(item).length; at++) {
        const key = keyOf(item);
        key.writeUInt8(key.readUInt8(at) ^ 1, at);
        assert.throws(() => keys.itemIn({ key, value }), DamagedValue);
      }
    }
  }),
);

property(
  "a head is valid after the previous release has changed it, and kept its old checksum",
  fc.property(anyHead, fc.nat(), (head, commit) => {
    const [format, fields] = unpack(headCodec.encode(head), { bytes: (view) => view }) as [
      number,
      unknown[],
    ];
    const rewritten = Buffer.concat([...pack([format, fields.with(1, commit)])]);
    expect(headCodec.decode(rewritten)).toEqual({ ...head, commit });
  }),
);

test("after the loss of the head, no new session has the ID of a stored one", () => {
  const session = { done: 0, usedAtMs: 1 };
  const tables = tablesOf([7, 3].map((id) => ({ type: "session", id, session })));
  expect(inferHead(tables)).toEqual([{ type: "sessions-opened", through: 7 }]);
});
