/**
 * Fuzzes the values of the oracle's keys in etcd, whose formats the rows in PostgreSQL share. Each
 * input must be rejected with TSO_WRONG_FORMAT, or yield a valid value that survives a round
 * trip.
 */
import * as fc from "fast-check";
import { fenceCodec, Keys, leaderCodec } from "../src/backends/stores/etcd/keys.ts";
import { headCodec } from "../src/backends/stores/shared/head.ts";
import { encodeItem } from "../src/backends/stores/shared/items.ts";
import type { OracleChange } from "../src/oracle/rules/state.ts";
import { checkDecoder, fromHex } from "../test/support/decoding.ts";
import { anyClaimChange } from "../test/support/oracle/claim-values.ts";
import { anyChanges } from "../test/support/oracle/oracle-values.ts";
import { main } from "./harness.ts";

const keys = new Keys("/tsoracle/");
/** One key of each kind under which a value can be stored. */
const FOUND = [keys.sequence("é"), keys.lease(7), keys.claim("a/b", "c"), keys.answer(7, 8)];
const changes = (
  await fc.sample(fc.tuple(anyChanges, fc.array(anyClaimChange, { maxLength: 3 })), {
    numRuns: 30,
    seed: 1,
  })
).flat(2);

await main({
  name: "etcd",
  corpus: [
    ...changes.map(encodeItem),
    ...changes.map((change, commit) =>
      headCodec.encode({ reign: 3n, commit, ended: [{ reign: 2n, commit: 4 }], changes: [change] }),
    ),
    leaderCodec.encode({ reign: 3n, instance: "é", endpoint: "10.0.0.1:50551" }),
    fenceCodec.encode({ reign: 2n ** 64n - 1n, instance: "é" }),
  ],
  words: ["9201", "9203", "dc0002", "c0", "90", "cf8000000000000000", "d3ffffffffffffffff"].map(
    fromHex,
  ),
  run: (bytes) => {
    checkDecoder(leaderCodec, bytes);
    checkDecoder(fenceCodec, bytes);
    checkDecoder({ ...headCodec, encodePieces: (head) => [headCodec.encode(head)] }, bytes);
    for (const key of FOUND) {
      checkDecoder<OracleChange>(
        {
          encode: encodeItem,
          encodePieces: (change) => [encodeItem(change)],
          decode: (value) => keys.itemIn({ key, value: Buffer.from(value) }),
        },
        bytes,
      );
    }
  },
});
