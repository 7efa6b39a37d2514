/**
 * Fuzzes the files that users import: sequence lists, takeover receipts, and the files and receipts
 * of Rust tsoracle. Each input must be rejected with an error that identifies the file, or yield
 * values that can be stored.
 */
import { deepStrictEqual } from "node:assert";
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { decodeText } from "../src/lib/base/encoding/text-file.ts";
import { U64_MAX } from "../src/lib/base/encoding/u64.ts";
import { OracleError } from "../src/lib/base/errors.ts";
import { EXIT, ExitError } from "../src/lib/base/exit-codes.ts";
import { decodeDense, decodeLeases, decodeState } from "../src/oracle/drivers/rust/format.ts";
import { convertRustState } from "../src/oracle/drivers/rust/state.ts";
import type { OracleTables } from "../src/oracle/rules/state.ts";
import { PHYSICAL_MS_MAX } from "../src/oracle/rules/timestamp.ts";
import { readKeyLines, readSequenceLines } from "../src/recovery/lists/reader.ts";
import { decodeReceipt } from "../src/recovery/rust/export-receipt.ts";
import { readReceipt } from "../src/recovery/rust/takeover-receipt.ts";
import {
  denseFile,
  leasesFile,
  stateFile,
  withChecksum,
} from "../test/support/oracle/original-server.ts";
import { main } from "./harness.ts";

const directory = mkdtempSync(join(tmpdir(), "tsoracle-fuzz-"));
process.once("exit", () => rmSync(directory, { recursive: true, force: true }));
const NAME = join(directory, "the-file");
const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const utf16 = (text: string): Uint8Array => new Uint8Array(Buffer.from(`\ufeff${text}`, "utf16le"));

const LIST = "invoices\t0\t4711\norders/é\t17\t18446744073709551615\ntab\\tkey\t1\t2\n";
/** The same two sequences, as spreadsheets and database clients write them. */
const TABLES = [
  'key,next\r\ninvoices,4711\r\n"orders/é",18\r\n',
  "\ufeffsep=;\nCounters;;\n;;\nkey;first;next\ninvoices;1;4711\norders/é;17;18\n",
  "   key    | next \n----------+------\n invoices | 4711\n orders/é |   18\n(2 rows)\n\n",
  "key|next\ninvoices|4711\norders/é|18\n(2 rows)\n",
  "┌─────┬──────┐\n│ key │ next │\n├─────┼──────┤\n│ invoices │ 4711 │\n│ orders/é │ 18 │\n└─────┴──────┘\n",
  "+-----+------+\n| key | next |\n+-----+------+\n| invoices | 4711 |\n| orders/é | 18 |\n+-----+------+\n2 rows in set (0.00 sec)\n",
  "key\tnext\ninvoices\t4711\norders/é\t18\n",
];
// A form that is rejected before any mutation would leave its part of the reader untested.
for (const text of TABLES) {
  deepStrictEqual(
    readSequenceLines(NAME, utf8(text)).sequences.map(({ key, next }) => `${key} ${next}`),
    ["invoices 4711", "orders/é 18"],
  );
}
const RECEIPT = JSON.stringify({
  schema: "tsoracle.stopped-file-state",
  schema_version: 1,
  committed_reservation_high_water_physical_ms: 1_798_000_000_000,
  dense_cardinality_cap: 10_000,
  dense_next_unallocated: { invoices: 4711 },
  leases: [
    {
      lease_id: 1_798_000_000_000,
      holder_hex: "6162",
      holder_epoch: 0,
      ttl_ms: 10_000,
      ts_upper_bound_physical_ms: 1_798_000_010_000,
      expires_at_unix_ms: 1_798_000_010_000,
      superseded: false,
    },
  ],
});
const TAKEOVER = `tsoracle takeover, format 1
{"from":["10.0.0.1:50551"]}
{"asked":"invoices"}
{"sequence":"invoices","next":"42"}
{"asked":"orders/é"}
{"refused":"orders/é"}
{"highWaterMs":"1798000000000","epoch":"700"}
`;
const HOLDER = Uint8Array.of(0, 255);
const LEASE = { holder: HOLDER, holderEpoch: 3n, ttlMs: 5_000, expiresAtMs: 6_000 };

await main({
  name: "imports",
  corpus: [
    ...[LIST, LIST.replaceAll("\n", "\r\n"), "a\t7\nb\t8", "", RECEIPT].map(utf8),
    ...TABLES.map(utf8),
    ...[LIST, RECEIPT, ...TABLES.slice(0, 1)].map(utf16),
    ...[TAKEOVER, TAKEOVER.replace('"sequence":"invoices"', '"sequence":5')].map((lines) =>
      utf8(`${lines}{"sha256":"${"0".repeat(64)}"}\n`),
    ),
    stateFile(1_798_000_000_000),
    denseFile([
      ["invoices", 42n],
      ["orders/é", U64_MAX],
    ]),
    leasesFile([
      { ...LEASE, id: 100, bound: 200, isSuperseded: true },
      { ...LEASE, id: 201, bound: 300, isSuperseded: false },
    ]),
  ],
  words: [
    ...["\t", "\n", "\r", "\\", "\\x", '"', "18446744073709551616", "-1", "1e9", "0x10"].map(utf8),
    ...[",", ";", "|", "sep=;\n", "key,next\n", "--+--\n", "(1 row)\n"].map(utf8),
    ...["│", "─", '""', "NULL", "\\N", "1,000", "2026", "max", "-[ RECORD 1 ]-\n"].map(utf8),
    ...['"__proto__":', "null", "{}", "[]", "18446744073709551615", '"invoices":'].map(utf8),
    Uint8Array.of(0xff, 0xfe),
    Uint8Array.of(0xef, 0xbb, 0xbf),
    Uint8Array.of(0),
  ],
  run: async (bytes) => {
    const listed = unlessRefused(() => readKeyLines(NAME, bytes));
    for (const { key } of listed ?? []) checkSequence(key, 0n);
    const list = unlessRefused(() => readSequenceLines(NAME, bytes, "next"));
    for (const { key, next } of list?.sequences ?? []) checkSequence(key, next);
    const keys = list?.sequences.map(({ key }) => key) ?? [];
    deepStrictEqual([...new Set(keys)], keys, "a list has a key twice");
    const receipt = unlessRefused(() => decodeReceipt(NAME, decodeText(NAME, bytes)));
    if (receipt !== undefined) checkTables(convertRustState(receipt, 0));
    if (bytes.length > 9) checkOriginal(withChecksum(bytes.subarray(0, -4)));
    if (Buffer.from(bytes).toString("latin1").startsWith("tsoracle takeover, format 1")) {
      await checkTakeover(bytes);
    }
  },
});

/** Checks the three state files of a Rust tsoracle server. */
function checkOriginal(bytes: Uint8Array): void {
  const highWater = unlessRefused(() => decodeState(NAME, bytes)) ?? 0;
  const sequences = unlessRefused(() => decodeDense(NAME, bytes)) ?? { maxKeys: 0n, next: [] };
  const leases = unlessRefused(() => decodeLeases(NAME, bytes)) ?? [];
  checkTables(
    convertRustState(
      { highWater, leases, sequences: { ...sequences, next: new Map(sequences.next) } },
      0,
    ),
  );
}

/** Appends a valid checksum to the receipt, because its content is not accepted without one. */
async function checkTakeover(bytes: Uint8Array): Promise<void> {
  const lines = bytes.subarray(0, Buffer.from(bytes).lastIndexOf('{"sha256"'));
  const sha256 = createHash("sha256").update(lines).digest("hex");
  writeFileSync(NAME, Buffer.concat([lines, utf8(`{"sha256":"${sha256}"}\n`)]));
  let tables: OracleTables | undefined;
  try {
    tables = await readReceipt(NAME);
  } catch (error) {
    unlessRefused(() => {
      throw error;
    });
  }
  if (tables !== undefined) checkTables(tables);
}

function checkTables(tables: OracleTables): void {
  for (const [key, { next }] of tables.sequences()) checkSequence(key, next);
  const { highWater, clock } = tables;
  for (const ms of [highWater, clock, ...[...tables.leases()].map(({ bound }) => bound)]) {
    if (!Number.isSafeInteger(ms) || ms < 0 || ms > PHYSICAL_MS_MAX) {
      throw new Error(`a time of ${ms} ms was accepted`);
    }
  }
}

function unlessRefused<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    const isRefusal =
      (error instanceof ExitError && error.exitCode === EXIT.usage) ||
      (error instanceof OracleError && ["TSO_WRONG_FORMAT", "TSO_STORAGE"].includes(error.code));
    if (!isRefusal || !error.message.includes(NAME)) throw error;
    return undefined;
  }
}

function checkSequence(key: string, next: bigint): void {
  if (typeof key !== "string" || key === "" || !key.isWellFormed() || next < 0n || next > U64_MAX) {
    throw new Error(`${JSON.stringify(key)} with ${next} was accepted`);
  }
}
