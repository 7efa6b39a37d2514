import { describe, expect, test } from "vitest";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import { PAYLOAD_BYTES_MAX, RECORD_OVERHEAD } from "../../../../src/paxos/core/model/entry.ts";
import {
  type CoreOptions,
  MESSAGE_ENTRIES_MAX,
  resolveCoreOptions,
} from "../../../../src/paxos/core/model/options.ts";

const MIB = 1024 * 1024;
const ANY = 2 ** 40;
const LONGEST = 192 * MIB;
/** Options whose greatest value is below `ANY`. */
const ENDS: Partial<Record<string, number>> = {
  promiseInlineBytes: LONGEST,
  maxSyncBytes: LONGEST,
  maxAcceptBytes: LONGEST,
  maxFetchBytes: LONGEST,
  maxWriteBytes: 32 * 1024 * 1024,
  snapshotChunkBytes: 16 * MIB,
  snapshotWindowBytes: 64 * MIB,
  maxEntryBytes: PAYLOAD_BYTES_MAX,
  lowDiskEntryBytes: PAYLOAD_BYTES_MAX,
  maxUncommittedEntries: MESSAGE_ENTRIES_MAX / 2,
};
const DEFAULTS = resolveCoreOptions();
const NAMES = Object.keys(DEFAULTS) as readonly (keyof CoreOptions)[];

test("the defaults are valid integers", () => {
  expect(NAMES.length).toBeGreaterThan(20);
  for (const name of NAMES) expect(Number.isSafeInteger(DEFAULTS[name]), name).toBe(true);
  expect(DEFAULTS).toMatchObject({
    tickMs: 10,
    heartbeatTicks: 10,
    electionTicks: 100,
    maxEntryBytes: 4 * MIB,
    maxSyncBytes: 48 * MIB,
  });
});

test("a given value replaces only its own default, and undefined replaces none", () => {
  expect(resolveCoreOptions({ readTicks: 7, cacheBytes: undefined })).toEqual({
    ...DEFAULTS,
    readTicks: 7,
  });
});

test("an unknown option is refused, and the error lists the known ones", () => {
  expect(() => resolveCoreOptions({ readTick: 7 } as object)).toThrow(
    /core has no option "readTick".* Its options are tickMs, /,
  );
});

test("resolved options are valid options", () => {
  expect(resolveCoreOptions(DEFAULTS)).toEqual(DEFAULTS);
});

describe("a value outside its range is refused, and the error names option, value and range", () => {
  test.each(NAMES)("%s", (name) => {
    const most = ENDS[name] ?? ANY;
    const smallest = [
      "promiseInlineBytes",
      "cacheBytes",
      "decideTicks",
      "lowDiskEntryBytes",
    ].includes(name)
      ? 0
      : 1;
    for (const value of [
      smallest - 1,
      -5,
      1.5,
      Number.NaN,
      Number.POSITIVE_INFINITY,
      most + 1,
      "10" as unknown as number,
    ]) {
      const why = `${name} ${typeof value === "string" ? `"${value}"` : value} must be a whole number from ${smallest} to ${most}`;
      expect(() => resolveCoreOptions({ [name]: value })).toThrow(
        new OracleError("TSO_INVALID_OPTION", why),
      );
    }
  });
});

describe("values that do not fit together are refused, and the error names option, value and limit", () => {
  const margin = 64 * RECORD_OVERHEAD;

  test.each<
    readonly [
      why: string,
      refused: Partial<CoreOptions>,
      message: string,
      accepted: Partial<CoreOptions>,
    ]
  >([
    [
      "a follower would campaign before it can know that its leader is gone",
      { electionTicks: 40 },
      `electionTicks 40 must be a whole number from 41 to ${ANY}`,
      { electionTicks: 41 },
    ],
    [
      "slower heartbeats would make a follower campaign too early",
      { heartbeatTicks: 25 },
      `electionTicks 100 must be a whole number from 101 to ${ANY}`,
      { heartbeatTicks: 24 },
    ],
    [
      "more heartbeat slack would make a follower campaign too early",
      { heartbeatSlack: 9 },
      `electionTicks 100 must be a whole number from 101 to ${ANY}`,
      { heartbeatSlack: 8 },
    ],
    [
      "a leader would step down before a peer can count as gone",
      { checkQuorumTicks: 29 },
      `checkQuorumTicks 29 must be a whole number from 30 to ${ANY}`,
      { checkQuorumTicks: 30 },
    ],
    [
      "an entry would not fit a record",
      { maxEntryBytes: PAYLOAD_BYTES_MAX + 1, maxSyncBytes: LONGEST },
      `maxEntryBytes ${PAYLOAD_BYTES_MAX + 1} must be a whole number from 1 to ${PAYLOAD_BYTES_MAX}`,
      { maxEntryBytes: PAYLOAD_BYTES_MAX, maxSyncBytes: LONGEST },
    ],
    [
      "an undecided tail would not fit a Sync",
      { maxSyncBytes: 36 * MIB + margin - 1 },
      `maxSyncBytes ${36 * MIB + margin - 1} must be a whole number from ${36 * MIB + margin} to ${LONGEST}`,
      { maxSyncBytes: 36 * MIB + margin },
    ],
    [
      "the undecided tail of a larger window would not fit a Sync",
      { maxUncommittedBytes: 44 * MIB },
      `maxSyncBytes ${48 * MIB} must be a whole number from ${48 * MIB + margin} to ${LONGEST}`,
      { maxUncommittedBytes: 44 * MIB - margin },
    ],
    [
      "an undecided tail with a larger entry would not fit a Sync",
      { maxEntryBytes: 16 * MIB },
      `maxSyncBytes ${48 * MIB} must be a whole number from ${48 * MIB + margin} to ${LONGEST}`,
      { maxEntryBytes: 16 * MIB - margin },
    ],
    [
      "the limit on open proposals would be smaller than the window",
      { maxProposals: 16_383 },
      `maxProposals 16383 must be a whole number from 16384 to ${ANY}`,
      { maxProposals: 16_384 },
    ],
  ])("%s", (_, refused, message, accepted) => {
    expect(() => resolveCoreOptions(refused)).toThrow(
      new OracleError("TSO_INVALID_OPTION", message),
    );
    expect(resolveCoreOptions(accepted)).toEqual({ ...DEFAULTS, ...accepted });
  });
});
