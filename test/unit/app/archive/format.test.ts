import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type Base,
  decodeBase,
  decodeGrants,
  encodeBase,
} from "../../../../src/app/archive/files/bases.ts";
import { decodeWrites, encodeWrite } from "../../../../src/app/archive/files/grants.ts";
import { decodeSegment, encodeRecord } from "../../../../src/app/archive/files/segments.ts";
import { pageCodec } from "../../../../src/app/archive/files/supplement.ts";
import { toChange } from "../../../../src/app/feed/changes.ts";
import { type IssuedSequence, lossCodec } from "../../../../src/machine/losses.ts";
import { originRowCodec } from "../../../../src/machine/origins.ts";
import { DEFINITION } from "../../../support/app-replica.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";
import { property } from "../../../support/property.ts";

const HEX = readFixture("archive.hex");

function readFixture(name: string): string {
  const file = new URL(`../../../fixtures/formats/${name}`, import.meta.url);
  return readFileSync(file, "utf8").replaceAll("\n", "");
}

async function encode(base: Base, pages: readonly IssuedSequence[][] = []): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  const encoded = pages.map((page) => pageCodec.encode(page));
  for await (const chunk of encodeBase(base, encoded)) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test("a segment of format 1 is read, and written identically", () => {
  const { records } = decodeSegment("fixture", fromHex(HEX));
  expect(records.map(encodeRecord).map(toHex).join("")).toBe(HEX);
  expect(
    records.flatMap(({ after, items }) =>
      items.map((bytes) => toChange({ cursor: after, bytes }, DEFINITION)),
    ),
  ).toMatchObject([
    {
      command: "issue",
      numbers: [{ key: "invoices", start: 1n, count: 1 }],
      writes: [{ table: "invoices", key: "order-1", row: 1n }],
    },
  ]);
});

test("an unwritten sector counts as torn only in the last record", () => {
  expect(decodeSegment("fixture", fromHex(HEX).fill(0, 512)).tornBytes).toBe(512);
  expect(() => decodeSegment("fixture", fromHex(HEX).fill(0, 0, 512))).toThrow("byte 0");
});

test("a range file of format 1 is read, and written identically", async () => {
  const hex = readFixture("archive-range.hex");
  const base = decodeBase(fromHex(hex));
  expect(base).toEqual({
    serial: 2,
    clusterId: "cluster",
    entry: 30,
    bytes: 4_000,
    fromMs: 1_800_000_000_000,
    throughMs: 1_800_000_005_000,
    machines: [
      {
        name: "shop",
        seed: 7,
        from: { position: 1, hash: 11 },
        through: { position: 3, hash: 13 },
        files: [{ name: "0000000001-000000000000001.changes", bytes: 512 }],
        consumers: [{ name: "email", cursor: { position: 2, hash: 12 } }],
      },
    ],
  });
  expect(toHex(await encode(base))).toBe(hex);
});

const position = { machine: "shop", seed: 7, position: 1 };
const seen = [{ clusterId: "parent", archiveId: "archive", progress: 900, feeds: [position] }];
const origin = { clusterId: "cluster", parentId: "parent", seen };

test("a range file with a history is read, and written identically", async () => {
  const history = {
    archiveId: "archive",
    origins: [{ ...origin, from: [position] }],
    runningMs: 6_000,
    unfedRounds: 2,
  };
  const base = { ...decodeBase(fromHex(readFixture("archive-range.hex"))), history };
  const hex = readFixture("archive-range-history.hex");
  expect(decodeBase(fromHex(hex))).toEqual(base);
  expect(toHex(await encode(base))).toBe(hex);
});

test("a range file with a supplement is read, and written identically", async () => {
  const handWritten = [{ name: "vouchers", changedAt: 33, sinceMs: 1_800_000_002_000 }];
  const supplement = { entry: 35, handWritten, sequenceCount: 2 };
  const base = { ...decodeBase(fromHex(readFixture("archive-range-history.hex"))), supplement };
  const pages = [
    [{ key: "tickets", first: 0n, next: 5n }],
    [{ key: "é", first: 7n, next: 2n ** 63n }],
  ];
  const hex = readFixture("archive-range-supplement.hex");
  expect(decodeBase(fromHex(hex))).toEqual(base);
  expect(decodeGrants(fromHex(hex))).toEqual(pages.flat());
  expect(toHex(await encode(base, pages))).toBe(hex);
});

test("a range file that needs a file of grants is read with it, and written identically", async () => {
  const supplement = { entry: 35, handWritten: [], sequenceCount: 2, writes: 2 };
  const base = { ...decodeBase(fromHex(readFixture("archive-range-history.hex"))), supplement };
  const hex = readFixture("archive-range-grants.hex");
  expect(decodeBase(fromHex(hex))).toEqual(base);
  expect(toHex(await encode(base))).toBe(hex);

  const first = [{ key: "tickets", first: 0n, next: 5n }];
  const second = [{ key: "é", first: 2n ** 63n, next: 2n ** 63n }];
  const grants = readFixture("archive-grants.hex");
  expect(decodeWrites(fromHex(grants))).toEqual({ sequences: [...first, ...second], writes: 2 });
  expect([...encodeWrite(first, 1), ...encodeWrite(second, 2)].map(toHex).join("")).toBe(grants);
});

test("the origin of a cluster is read, and written identically", () => {
  const row = { ...origin, from: position, consumers: ["email"] };
  expect(originRowCodec.decode(fromHex(readFixture("origin.hex")))).toEqual(row);
  expect(toHex(originRowCodec.encode(row))).toBe(readFixture("origin.hex"));
});

const name = fc.stringMatching(/^[a-z0-9-]{1,32}$/);
const hash = fc.nat(2 ** 32 - 1);
const cursor = fc.record({ position: fc.maxSafeNat(), hash });
const machine = fc.record({
  name,
  seed: hash,
  from: cursor,
  through: cursor,
  files: fc.array(fc.record({ name: name.map((each) => `${each}.changes`), bytes: fc.nat() })),
  consumers: fc.array(fc.record({ name, cursor })),
});
const feeds = fc.array(fc.record({ machine: name, seed: hash, position: fc.nat() }), {
  maxLength: 2,
});
const end = fc.record({ clusterId: name, archiveId: name, progress: fc.maxSafeNat(), feeds });
const origins = fc.array(
  fc.record({ clusterId: name, parentId: name, from: feeds, seen: fc.array(end) }),
  { maxLength: 2 },
);
const history = fc.record({ archiveId: name, origins, runningMs: fc.nat(), unfedRounds: fc.nat() });
const base = fc.record({
  history: fc.option(history, { nil: undefined }),
  serial: fc.nat(),
  clusterId: fc.string(),
  entry: fc.maxSafeNat(),
  bytes: fc.maxSafeNat(),
  fromMs: fc.nat(),
  throughMs: fc.nat(),
  machines: fc.array(machine, { maxLength: 3 }),
});

property(
  "a range file is read as it was written, and refused if it is truncated",
  fc.property(base, fc.nat(), async (written, length) => {
    const bytes = await encode(written);
    expect(decodeBase(bytes)).toEqual(written);
    expect(() => decodeBase(bytes.subarray(0, length % bytes.length))).toThrow("TSO_WRONG_FORMAT");
  }),
);

const supplement = fc.record({
  entry: fc.maxSafeNat(),
  handWritten: fc.array(fc.record({ name, changedAt: fc.maxSafeNat(), sinceMs: fc.nat() })),
  sequenceCount: fc.nat(),
});
const number = fc.bigInt(0n, 2n ** 64n - 1n);
const pages = fc.array(
  fc.array(fc.record({ key: fc.string({ unit: "grapheme" }), first: number, next: number })),
);

property(
  "a supplement and its pages are read as they were written, and refused if they are truncated",
  fc.property(base, history, supplement, pages, fc.nat(), async (...values) => {
    const [plain, history, supplement, pages, length] = values;
    const written = { ...plain, history, supplement };
    const bytes = await encode(written, pages);
    expect(decodeBase(bytes)).toEqual(written);
    expect(decodeGrants(bytes)).toEqual(pages.flat());
    const truncated = bytes.subarray(0, length % bytes.length);
    expect(() => decodeGrants(truncated)).toThrow("TSO_WRONG_FORMAT");
  }),
);

test("a loss of format 1 is read, and written identically", () => {
  const loss = {
    id: "archive/1/9/0",
    node: 3,
    directory: "/archive",
    end: {
      clusterId: "c",
      archiveId: "archive",
      progress: 9,
      feeds: [{ machine: "a", seed: 7, position: 35 }],
    },
    originIds: ["c/1"],
    isDiverged: true,
    sequences: [{ key: "invoices", first: 1n, next: 36n }],
  };
  expect(lossCodec.decode(fromHex(readFixture("loss.hex")))).toEqual(loss);
  expect(toHex(lossCodec.encode(loss))).toBe(readFixture("loss.hex"));
});
