import fc from "fast-check";
import { expect, test } from "vitest";
import { hashOfUtf8 } from "../../../src/base/collections/hash.ts";
import { U64_MAX } from "../../../src/base/encoding/u64.ts";
import { epoch } from "../../../src/base/epoch.ts";
import { frameOf } from "../../../src/oracle/drivers/file-ops.ts";
import { DATE_MAX, UNDATED } from "../../../src/oracle/rules/claims/dates.ts";
import {
  AllGranted,
  AllTaken,
  TogetherCommand,
} from "../../../src/oracle/rules/claims/together.ts";
import { commandCodec, outcomeCodec } from "../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { checkDecoder, damaged, fromHex, toHex } from "../../support/decoding.ts";
import { replayed } from "../../support/formats.ts";
import { at, snapshotOf } from "../../support/oracle/oracle-life.ts";
import { claimsTogether } from "../../support/oracle/together.ts";
import { property } from "../../support/property.ts";

const UNDER = { epoch: epoch(1n), now: 5 };
const commandOf = (
  names: readonly string[],
  block = { key: "k", count: 2 },
  dates?: readonly number[],
): TogetherCommand => new TogetherCommand(claimsTogether([block], names, dates), UNDER);

/** Members of different releases exchange these: changing one changes the format. */
const HEAD = "9204920f9592d30000000000000000d3000000000000000105c4016b02";
const COMMAND = `${HEAD}c40f${["00046f2d3939", "0203313030", "0300", "0000"].join("")}`;
const CHANGE = "920492019191921095c4016bd300000000000000070205c40700036f2d310200";
const OUTCOME = "9204921193d300000000000000070203";

test("the bytes of a commit in format 4", () => {
  const { claims } = commandOf(["o-1", "o-"]);
  const taken = new AllTaken("k", claims, new AllGranted(7n, 2, 2), 5);
  expect(frameOf({ opens: 1 }, [taken]).ops.map(toHex)).toEqual([CHANGE]);
  expect(replayed(fromHex(CHANGE)).filter(({ type }) => type === "claim")).toEqual([
    { type: "claim", key: "k", name: "o-1", claim: { first: 7n, count: 2, atMs: 5 } },
    { type: "claim", key: "k", name: "o-", claim: { first: 9n, count: 2, atMs: 5 } },
  ]);
  expect(() => replayed(fromHex(CHANGE.replace("9204", "9203")))).toThrow("is malformed");
});

test("the bytes of a command and an outcome in format 4", () => {
  const asked = commandOf(["o-99", "o-100", "o-1", ""]);
  expect(toHex(commandCodec.encode(asked))).toBe(COMMAND);
  expect(commandCodec.decode(fromHex(COMMAND))).toMatchObject(asked.apart());
  expect(toHex(outcomeCodec.encode(new AllGranted(7n, 2, 3)))).toBe(OUTCOME);
  expect(outcomeCodec.decode(fromHex(OUTCOME))).toMatchObject({
    answers: [7n, 9n, 11n].map((first) => ({
      type: "granted",
      starts: [first],
      isRepeated: false,
    })),
  });
});

const DATES = [0x01_02_03_04_05_05, UNDATED];
const DATED_NAMES = "c40700036f2d310200c40c060504030201000000000000";
const DATED_COMMAND = `${HEAD.replace("9204920f95", "9205921096")}${DATED_NAMES}`;
const DATED_CHANGE = `920592019191921196c4016bd300000000000000070205${DATED_NAMES}`;

test("the bytes of a command and a commit in format 5", () => {
  const asked = commandOf(["o-1", "o-"], undefined, DATES);
  expect(toHex(commandCodec.encode(asked))).toBe(DATED_COMMAND);
  expect(commandCodec.decode(fromHex(DATED_COMMAND))).toMatchObject(asked.apart());
  const taken = new AllTaken("k", asked.claims, new AllGranted(7n, 2, 2), 5);
  expect(frameOf({ opens: 1 }, [taken]).ops.map(toHex)).toEqual([DATED_CHANGE]);
  expect(replayed(fromHex(DATED_CHANGE)).filter(({ type }) => type === "claim")).toMatchObject([
    { name: "o-1", claim: { first: 7n, count: 2, atMs: 5, sinceMs: DATES[0] } },
    { name: "o-", claim: expect.not.objectContaining({ sinceMs: expect.anything() }) },
  ]);
  expect(() => replayed(fromHex(DATED_CHANGE.replace("9205", "9204")))).toThrow("is malformed");
});

/** "é" and "è" begin with the same octet. */
const UTF8_NAMES = "c40800036fc3a90201a8";
const UTF8_COMMAND = `${HEAD.replace("9204920f95", "9206921196")}${UTF8_NAMES}c0`;
const UTF8_CHANGE = `920692019191921296c4016bd300000000000000070205${UTF8_NAMES}c40c060504030201000000000000`;

test("the bytes of a command and a commit in format 6", () => {
  const asked = commandOf(["oé", "oè"]);
  expect(toHex(commandCodec.encode(asked))).toBe(UTF8_COMMAND);
  expect(commandCodec.decode(fromHex(UTF8_COMMAND))).toMatchObject(asked.apart());
  const { claims } = commandOf(["oé", "oè"], undefined, DATES);
  const taken = new AllTaken("k", claims, new AllGranted(7n, 2, 2), 5);
  expect(frameOf({ opens: 1 }, [taken]).ops.map(toHex)).toEqual([UTF8_CHANGE]);
  expect(replayed(fromHex(UTF8_CHANGE)).filter(({ type }) => type === "claim")).toMatchObject([
    { name: "oé", claim: { first: 7n, count: 2, atMs: 5, sinceMs: DATES[0] } },
    { name: "oè", claim: { first: 9n } },
  ]);
  expect(() => replayed(fromHex(UTF8_CHANGE.replace("9206", "9205")))).toThrow("is malformed");
});

test.each([
  ["half a character", "00036fc3a90200"],
  ["a surrogate", "0003eda080"],
  ["a character that is longer than it must be", "0002c1a1"],
  ["a NaN", "0008616161616161f07f"],
])("a name of format 6 is malformed with %s", (_, names) => {
  const hex = UTF8_COMMAND.replace(UTF8_NAMES, `c40${(names.length / 2).toString(16)}${names}`);
  expect(() => commandCodec.decode(fromHex(hex))).toThrow("an oracle command is malformed");
});

test("there is a date for each name, up to the year 10889", () => {
  const oneDate = DATED_COMMAND.replace("c40c060504030201", "c406");
  expect(() => commandCodec.decode(fromHex(oneDate))).toThrow("an oracle command is malformed");
  const encode = (date: number) => commandCodec.encode(commandOf(["a"], undefined, [date]));
  expect(commandCodec.decode(encode(DATE_MAX))).toMatchObject({
    requests: [{ sinceMs: DATE_MAX }],
  });
  expect(() => encode(DATE_MAX + 1)).toThrow(`date ${DATE_MAX + 1} outside [0, ${DATE_MAX}]`);
});

test("names that hardly begin alike are written whole", () => {
  const asked = commandOf(["abcdefghij", "a123456789"]);
  const names = ["000a6162636465666768696a", "000a61313233343536373839"];
  expect(toHex(commandCodec.encode(asked))).toBe(`${HEAD}c418${names.join("")}`);
  expect(commandCodec.decode(commandCodec.encode(asked))).toMatchObject(asked.apart());
});

/** Many begin alike, for any number of characters. */
const name = fc
  .tuple(
    fc.oneof(fc.nat({ max: 20 }), fc.nat({ max: 235 })),
    fc.oneof(fc.string({ unit: "binary-ascii", maxLength: 20 }), fc.constantFrom("", "\0", "1")),
  )
  .map(([length, rest]) => "order-0123".repeat(24).slice(0, length) + rest);
/** These may begin to differ within a character. */
const wideName = fc.string({ unit: fc.constantFrom("a", "é", "è", "請", "😀", "😁", "\ufeff") });
const date = fc.oneof(
  fc.constantFrom(UNDATED, 0),
  fc.nat({ max: 99 }),
  fc.integer({ min: 0, max: DATE_MAX }),
);
const command = fc
  .record({
    key: fc.constantFrom("k", "k", "é", "x".repeat(300), ""),
    count: fc.oneof(fc.nat({ max: 3 }), fc.nat({ max: 0xffff_ffff })),
    names: fc
      .constantFrom(name, name, fc.uuid(), wideName, fc.oneof(name, wideName))
      .chain((each) => fc.array(each, { minLength: 1, maxLength: 40 })),
    dates: fc.option(fc.array(date, { minLength: 1, maxLength: 3 }), { nil: undefined, freq: 2 }),
  })
  .map(({ key, count, names, dates }) =>
    commandOf(names, { key, count }, dates && names.map((_, at) => dates[at % dates.length] ?? 0)),
  );

property(
  "claims that came together are decoded as they were, with the hashes of their names",
  fc.property(command, (asked) => {
    const decoded = commandCodec.decode(commandCodec.encode(asked)) as TogetherCommand;
    expect(decoded.apart()).toEqual(asked.apart());
    const { hashes } = decoded.claims;
    expect(hashes).toEqual(hashes.map((_, index) => hashOfUtf8(asked.claims.name(index))));
  }),
);

property(
  "a log has the same answers and the same state, whichever of its commands have format 4, 5 or 6",
  fc.property(fc.array(fc.tuple(command, fc.boolean()), { maxLength: 8 }), (steps) => {
    const [short, plain] = [ledMachine(), ledMachine()];
    const answersOf = (machine: OracleMachine, bytes: Uint8Array) => {
      const outcome = outcomeCodec.decode(machine.apply(bytes, at(UNDER.epoch)));
      return outcome.type === "claimed" ? outcome.answers : expect.fail(outcome.type);
    };
    for (const [asked, isShort] of [...steps, ...steps])
      expect(answersOf(short, commandCodec.encode(isShort ? asked : asked.apart()))).toEqual(
        answersOf(plain, commandCodec.encode(asked.apart())),
      );
    expect(snapshotOf(short)).toEqual(snapshotOf(plain));
  }),
);

function ledMachine(): OracleMachine {
  const machine = new OracleMachine();
  const window = { failoverAdvanceMs: 1, maxClockJumpMs: 0, limits: DEFAULT_LIMITS };
  const settings = { maxClaims: 100, retentionMs: 0, maxSessions: 1 };
  for (const each of [
    { type: "take-over", ...UNDER, ...window },
    { type: "claim-settings", ...UNDER, settings },
    { type: "sequence-init", key: "k", first: 1n },
  ] as const)
    machine.apply(commandCodec.encode(each), at(UNDER.epoch));
  return machine;
}

test("bytes that are truncated or have a flipped bit are refused, or decode to the same type", () => {
  for (const bytes of damaged(fromHex(COMMAND))) checkDecoder(commandCodec, bytes);
  for (const bytes of damaged(fromHex(DATED_COMMAND))) checkDecoder(commandCodec, bytes);
  for (const bytes of damaged(fromHex(UTF8_COMMAND))) checkDecoder(commandCodec, bytes);
  for (const bytes of damaged(fromHex(OUTCOME))) checkDecoder(outcomeCodec, bytes);
});

const withNames = (hex: string): Uint8Array =>
  fromHex(`${HEAD}c5${(hex.length / 2).toString(16).padStart(4, "0")}${hex}`);

test.each([
  ["none", ""],
  ["one more than a command may have", "0000".repeat(8_193)],
  ["a first one that shares its beginning", "010161"],
  ["one that shares more than the one before has", "0001610200"],
  ["one that is cut off", "000261"],
  ["one without its second length", "00016101"],
  ["one of 256 octets", `00ff${"61".repeat(255)}ff0161`],
  ["one beyond ASCII", "0002c3a9"],
  ["one that is a NaN", `0008${"ff".repeat(8)}`],
])("names that are malformed: %s", (_, names) => {
  expect(() => commandCodec.decode(withNames(names))).toThrow("an oracle command is malformed");
});

test("a command has up to 8,192 names of up to 255 octets", () => {
  const names = Array.from({ length: 8_192 }, () => "a".repeat(255));
  const bytes = withNames(`00ff${"61".repeat(255)}${"ff00".repeat(8_191)}`);
  expect(toHex(commandCodec.encode(commandOf(names)))).toBe(toHex(bytes));
  expect(commandCodec.decode(bytes)).toMatchObject({ claims: { length: 8_192 } });
  expect(() => commandCodec.encode(commandOf([...names, "a"]))).toThrow("1 to 8192, not 8193");
  expect(() => commandCodec.encode(commandOf(["a".repeat(256)]))).toThrow("255 octets, not 256");
});

test("the blocks of an outcome end where a sequence does", () => {
  const last = outcomeCodec.encode(new AllGranted(U64_MAX - 6n, 2, 3));
  expect(outcomeCodec.decode(last)).toMatchObject({ first: U64_MAX - 6n });
  last[last.length - 1] = 4;
  expect(() => outcomeCodec.decode(last)).toThrow("an oracle outcome is malformed");
});

test("copies of a command and of its outcome have all that they need", () => {
  const asked = commandOf(["a", "b"]);
  expect(structuredClone(asked).requests).toEqual(asked.claims.apart());
  const granted = new AllGranted(3n, 2, 2);
  expect(
    structuredClone(granted).answers.map((answer) => "starts" in answer && answer.starts),
  ).toEqual([[3n], [5n]]);
});
