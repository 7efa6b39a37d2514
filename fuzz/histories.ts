/**
 * Fuzzes the records of a cluster's history: range files, losses, origins, and the head of a host
 * log's snapshot. Each input must be rejected with TSO_WRONG_FORMAT, or yield a printable value.
 */
import { readFileSync } from "node:fs";
import { decodeBase } from "../src/app/archive/files/bases.ts";
import { formatRanges } from "../src/app/archive/files/time-ranges.ts";
import { decodeSnapshot } from "../src/backends/host-log/snapshot-format.ts";
import { lossCodec } from "../src/machine/losses.ts";
import { originRowCodec } from "../src/machine/origins.ts";
import fixture from "../test/fixtures/formats/host-log-recovered.json" with { type: "json" };
import {
  checkDecoder,
  fromHex,
  repairSnapshot,
  unlessWrongFormat,
} from "../test/support/decoding.ts";
import { main } from "./harness.ts";

const readHex = (name: string): string =>
  readFileSync(new URL(`../test/fixtures/formats/${name}.hex`, import.meta.url), "utf8");

await main({
  name: "histories",
  corpus: [...["loss", "origin", "archive-range-history"].map(readHex), fixture.snapshot].map(
    fromHex,
  ),
  words: ["c0", "90", "c400", "cb433fffffffffffff", "cfffffffffffffffff"].map(fromHex),
  run: (bytes) => {
    checkDecoder(lossCodec, bytes);
    checkDecoder(originRowCodec, bytes);
    const file = repairSnapshot(bytes);
    unlessWrongFormat(() => formatRanges([decodeBase(file)]));
    unlessWrongFormat(() => decodeSnapshot(file));
  },
});
