/** Formats 4 to 6 are only read. Earlier releases wrote these bytes, and still send them. */
import { expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import { checkDecoder, damaged, fromHex, toHex } from "../../support/decoding.ts";
import { replayed } from "../../support/formats.ts";
import { encodeBatch } from "../../support/oracle/batch-formats.ts";

const UNDER = { epoch: epoch(1n), now: 5 };
const BLOCK = { key: "k", count: 2 };
const SINCE_MS = 0x01_02_03_04_05_05;

const HEAD = "9204920f9592d30000000000000000d3000000000000000105c4016b02";
const NAMES = "c40700036f2d310200";
/** "oé" and "oè", which share the first byte of a character. */
const UTF8_NAMES = "c40800036fc3a90201a8";
const DATES = "c40c060504030201000000000000";
const COMMANDS = {
  4: `${HEAD}c40f${["00046f2d3939", "0203313030", "0300", "0000"].join("")}`,
  5: `${HEAD.replace("9204920f95", "9205921096")}${NAMES}${DATES}`,
  6: `${HEAD.replace("9204920f95", "9206921196")}${UTF8_NAMES}c0`,
};
const BLOCKS = "c4016bd300000000000000070205";
const COMMITS = {
  4: `920492019191921095${BLOCKS}${NAMES}`,
  5: `920592019191921196${BLOCKS}${NAMES}${DATES}`,
  6: `920692019191921296${BLOCKS}${UTF8_NAMES}${DATES}`,
};

const withNames = (hex: string, head = HEAD) =>
  `${head}c5${(hex.length / 2).toString(16).padStart(4, "0")}${hex}`;
const claimsIn = (hex: string) => replayed(fromHex(hex)).filter(({ type }) => type === "claim");

test.each([
  [4, ["o-99", "o-100", "o-1", ""].map((name) => ({ name }))],
  [5, [{ name: "o-1", sinceMs: SINCE_MS }, { name: "o-" }]],
  [6, [{ name: "oé" }, { name: "oè" }]],
] as const)("a command of format %d becomes one of format 3", (format, claims) => {
  const command = commandCodec.decode(fromHex(COMMANDS[format]));
  const requests = claims.map((claim) => ({ type: "claim", blocks: [BLOCK], ...claim }));
  expect(command).toEqual({ type: "claim-blocks", ...UNDER, requests });
  expect(toHex(commandCodec.encode(command))).toMatch(/^9203/);
  expect(toHex(encodeBatch({ ...UNDER, ...BLOCK, claims }))).toBe(COMMANDS[format]);
});

test.each([
  [4, "o-1", "o-", {}],
  [5, "o-1", "o-", { sinceMs: SINCE_MS }],
  [6, "oé", "oè", { sinceMs: SINCE_MS }],
] as const)("a commit of format %d becomes one change for each claim", (format, a, b, date) => {
  expect(claimsIn(COMMITS[format])).toEqual([
    { type: "claim", key: "k", name: a, claim: { first: 7n, count: 2, atMs: 5, ...date } },
    { type: "claim", key: "k", name: b, claim: { first: 9n, count: 2, atMs: 5 } },
  ]);
  const asEarlier = COMMITS[format].replace(`920${format}`, `920${format - 1}`);
  expect(() => claimsIn(asEarlier)).toThrow("is malformed");
  expect(claimsIn(COMMITS[format].replace(`920${format}`, "9206"))).toHaveLength(2);
});

test("the blocks of a commit end where a sequence does", () => {
  const startingAt = (hex: string) => claimsIn(COMMITS[4].replace("d30000000000000007", hex));
  expect(startingAt("cffffffffffffffffb")).toHaveLength(2);
  expect(() => startingAt("cffffffffffffffffc")).toThrow("is malformed");
});

const utf8 = (names: string) => `${withNames(names, HEAD.replace("9204920f95", "9206921196"))}c0`;

test.each([
  ["no names", withNames(""), withNames("0000")],
  ["8,193 names", withNames("0000".repeat(8_193)), withNames("0000".repeat(8_192))],
  ["a first name that shares a prefix", withNames("010161"), withNames("000161")],
  ["a prefix longer than the previous name", withNames("0001610200"), withNames("0001610100")],
  ["a truncated name", withNames("000261"), withNames("000161")],
  ["a name without its second length", withNames("00016101"), withNames("0001610100")],
  [
    "a name of 256 bytes",
    withNames(`00ff${"61".repeat(255)}ff0161`),
    withNames(`00ff${"61".repeat(255)}fe0161`),
  ],
  ["a name that is not ASCII in format 4", withNames("0002c3a9"), utf8("0002c3a9")],
  ["half a character", utf8("00036fc3a90200"), utf8("00036fc3a90300")],
  ["a surrogate", utf8("0003eda080"), utf8("0003ed9fbf")],
  ["an overlong character", utf8("0002c1a1"), utf8("0002c2a1")],
  ["too few dates", COMMANDS[5].replace("c40c060504030201", "c406"), COMMANDS[5]],
])("a command with %s is malformed", (_, hex, control) => {
  expect(commandCodec.decode(fromHex(control)).type).toBe("claim-blocks");
  expect(() => commandCodec.decode(fromHex(hex))).toThrow("an oracle command is malformed");
});

test("a command may have 8,192 names of 255 bytes, and dates up to the year 10889", () => {
  const claims = Array(8_192).fill({ name: "a".repeat(255), sinceMs: 2 ** 48 - 2 });
  expect(commandCodec.decode(encodeBatch({ ...UNDER, ...BLOCK, claims }))).toMatchObject({
    requests: claims,
  });
});

test("bytes that are truncated or have a flipped bit are refused, or decode to a command", () => {
  for (const hex of Object.values(COMMANDS)) {
    for (const bytes of damaged(fromHex(hex))) checkDecoder(commandCodec, bytes);
  }
});
