/** Sequence numbers in a compound entry, through an envelope. */
import { describe, expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import { type EntryOutcome, entryOutcomeCodec, frameCodec } from "../../../src/envelope/frame.ts";
import { decodeUtf8Strict, encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { AppliedAt } from "../../../src/log.ts";
import {
  blockStarts,
  describeRefusal,
  grantedBlocks,
  type TakenBlock,
  takeBlocks,
} from "../../../src/oracle/blocks.ts";
import { commandCodec, outcomeCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { at } from "../../support/oracle/oracle-life.ts";
import { TallyMachine } from "../../support/paxos/tally-machine.ts";

const leaderEpoch = epoch(3n);

/** Stores each name once, under the number that the oracle granted for it. */
class Register extends TallyMachine {
  readonly names: string[] = [];

  override check(command: Uint8Array): Uint8Array | undefined {
    return this.names.some((name) => name.endsWith(` ${decodeUtf8Strict(command)}`))
      ? encodeUtf8("taken")
      : undefined;
  }

  override apply(command: Uint8Array, { earlier }: AppliedAt): Uint8Array {
    this.names.push(`${earlier.flatMap(blockStarts).join("+")} ${decodeUtf8Strict(command)}`);
    return new Uint8Array();
  }
}

test("a name that is refused takes no number, and numbers have no gap", () => {
  const { register, oracle, apply } = newWorld();
  const taken = [
    takeBlocks({ key: "page", count: 1 }),
    takeBlocks({ key: "line", count: 10 }, { key: "page", count: 1 }),
  ];
  const results = ["one", "two", "one", "three"].map((name) => apply(taken, name));
  expect(results.map(({ type }) => type)).toEqual(["applied", "applied", "refused", "applied"]);
  expect(results[2]).toEqual({ type: "refused", part: 2, result: encodeUtf8("taken") });
  expect(register.names).toEqual(["0+0+1 one", "2+10+3 two", "4+20+5 three"]);
  expect([oracle.state.sequence("page")?.next, oracle.state.sequence("line")?.next]).toEqual([
    6n,
    30n,
  ]);
});

test.each<readonly [string, readonly Uint8Array[], string]>([
  [
    "a group that is refused",
    [takeBlocks({ key: "page", count: 1 }), takeBlocks({ key: "", count: 1 })],
    "invalid-key",
  ],
  ["no block", [takeBlocks()], "empty-group"],
  ["no group", [sequence([])], "sequence"],
  [
    "one group of two that is refused",
    [sequence([[{ key: "page", count: 1 }], [{ key: "page", count: 0 }]])],
    `invalid-count (count 0, max ${DEFAULT_LIMITS.maxCount})`,
  ],
  [
    "a command of another epoch",
    [
      commandCodec.encode({
        type: "sequence",
        epoch: epoch(2n),
        groups: [[{ key: "page", count: 1 }]],
      }),
    ],
    "fenced",
  ],
  [
    "a command that only the server may submit",
    [commandCodec.encode({ type: "expire", epoch: leaderEpoch, now: 5_000 })],
    "malformed (detail expire must be alone in its entry)",
  ],
  [
    "no command",
    [encodeUtf8("page")],
    "malformed (detail TSO_WRONG_FORMAT: an oracle command is malformed)",
  ],
])("%s takes nothing, and the entry has no effect", (_, taken, text) => {
  const { register, oracle, apply } = newWorld();
  const outcome = apply(taken, "one");
  expect(outcome).toMatchObject({ type: "refused", part: taken.length - 1 });
  if (outcome.type === "refused") expect(describeRefusal(outcome.result)).toBe(text);
  expect([register.names, oracle.state.sequenceCount, oracle.state.clock]).toEqual([[], 0, 1_000]);
  expect(
    apply([takeBlocks({ key: "page", count: 1 })], "one"),
    "the oracle is not left in the middle of something",
  ).toMatchObject({
    type: "applied",
  });
});

test("a key or count that cannot be encoded is the caller's mistake", () => {
  for (const [block, found] of [
    [{ key: "page", count: -1 }, "a whole number from 0 to 4294967295, got -1"],
    [{ key: "page", count: 0.5 }, "a whole number from 0 to 4294967295, got 0.5"],
    [{ key: "\ud800", count: 1 }, "well-formed text, got "],
    [{ count: 1 }, "well-formed text, got undefined"],
  ]) {
    expect(() => Reflect.apply(takeBlocks, undefined, [block])).toThrow(
      `TSO_INVALID_ARGUMENT: takeBlocks({ key, count }): expected ${found}`,
    );
  }
  expect(() => Reflect.apply(takeBlocks, undefined, ["page"])).toThrow(
    "TSO_INVALID_ARGUMENT: takeBlocks takes an object",
  );
});

test("a grant without a start violates an invariant, and is not read as number 0", () => {
  const describeRetry = (...starts: bigint[]): string => {
    const answers = [{ type: "granted", starts, isRepeated: true }] as const;
    return describeRefusal(outcomeCodec.encode({ type: "claimed", answers }));
  };
  expect(describeRetry(0n)).toBe("claim-known (first 0)");
  expect(() => describeRetry()).toThrow("every granted block has a start");
});

test("a result without numbers is distinguished from one with numbers", () => {
  const { oracle } = newWorld();
  const refused = oracle.apply(takeBlocks({ key: "page", count: 0 }), at(leaderEpoch));
  expect(blockStarts(refused)).toEqual([]);
  expect(describeRefusal(refused)).toMatch(/^invalid-count \(count 0, max /);
  const granted = oracle.apply(
    takeBlocks({ key: "page", count: 2 }, { key: "line", count: 1 }),
    at(leaderEpoch),
  );
  expect(grantedBlocks(0n, 0n), "so a machine can be tried without an oracle").toEqual(granted);
  expect(blockStarts(granted)).toEqual([0n, 0n]);
});

describe("with a claim", () => {
  const page = (claim: string, change: Partial<TakenBlock> = {}): TakenBlock => ({
    key: "page",
    count: 1,
    claim,
    ...change,
  });

  test("an entry takes effect once, however often it is proposed", () => {
    const { register, oracle, apply, keepClaims } = newWorld();
    keepClaims();
    const both = [takeBlocks(page("one"), page("one", { key: "line", count: 10 }))];
    expect(apply(both, "one")).toMatchObject({ type: "applied" });
    expect(apply([takeBlocks(page("two"))], "two")).toMatchObject({ type: "applied" });
    expect(refusalOf(apply(both, "another"))).toEqual(["claim-known (first 0)", [0n, 0n]]);
    expect(refusalOf(apply([takeBlocks(page("two"))], "another"))).toEqual([
      "claim-known (first 1)",
      [1n],
    ]);
    expect(register.names).toEqual(["0+0 one", "1 two"]);
    expect(oracle.state.sequence("page")?.next).toBe(2n);
  });

  test("an entry that is refused leaves the claim free", () => {
    const { register, apply, keepClaims } = newWorld();
    keepClaims();
    apply([takeBlocks(page("one"))], "one");
    expect(apply([takeBlocks(page("two"))], "one")).toMatchObject({ type: "refused", part: 1 });
    expect(apply([takeBlocks(page("two"))], "two")).toMatchObject({ type: "applied" });
    expect(register.names).toEqual(["0 one", "1 two"]);
  });

  test("a block that was never taken is not reported", () => {
    const { oracle, apply, keepClaims } = newWorld();
    keepClaims();
    apply([takeBlocks(page("one"))], "one");
    const some = takeBlocks(page("new", { key: "line" }), page("one"));
    expect(refusalOf(apply([some], "two"))).toEqual(["claim-known (first 0)", []]);
    const twice = "malformed (detail a claim can take one block of a sequence in an entry)";
    const two = takeBlocks(page("two"));
    for (const taken of [[takeBlocks(page("two"), page("two"))], [two, two]]) {
      expect(refusalOf(apply(taken, "two"))).toEqual([twice, []]);
    }
    expect([oracle.state.claims.count, oracle.state.sequenceCount]).toEqual([1, 1]);
  });

  test("an entry is refused for another count, without its date, and while claims are off", () => {
    const { register, apply, keepClaims } = newWorld();
    expect(refusalOf(apply([takeBlocks(page("one"))], "one"))).toEqual(["claims-off", []]);
    keepClaims(3_600_000);
    expect(refusalOf(apply([takeBlocks(page("one"))], "one"))).toEqual(["claim-undated", []]);
    apply([takeBlocks(page("one", { since: new Date(5_000) }))], "one");
    expect(refusalOf(apply([takeBlocks(page("one", { count: 2 }))], "two"))).toEqual([
      "claim-differs (key page, first 0, count 1)",
      [],
    ]);
    expect(register.names).toEqual(["0 one"]);
  });

  test("every block needs a claim", () => {
    for (const other of [
      { key: "line", count: 1 },
      { key: "line", count: 1, since: 5 },
    ]) {
      expect(() => takeBlocks(page("one"), other)).toThrow(
        "TSO_INVALID_ARGUMENT: takeBlocks({ key, count }): either every block or no block must have a claim",
      );
    }
  });
});

/**
 * Returns the description of the oracle's refusal, and the starts of the blocks that it reports.
 */
function refusalOf(outcome: EntryOutcome): readonly [string, readonly bigint[]] {
  if (outcome.type !== "refused") throw new Error(`the entry was ${outcome.type}`);
  return [describeRefusal(outcome.result), blockStarts(outcome.result)];
}

function newWorld() {
  const oracle = new OracleMachine();
  const register = new Register();
  const whole = envelope({ oracle, register });
  const takeOver = {
    type: "take-over",
    epoch: leaderEpoch,
    now: 1_000,
    failoverAdvanceMs: 1_000,
    maxClockJumpMs: 0,
    limits: DEFAULT_LIMITS,
  } as const;
  oracle.apply(commandCodec.encode(takeOver), at(leaderEpoch));
  const apply = (taken: readonly Uint8Array[], name: string): EntryOutcome => {
    const parts = [
      ...taken.map((command) => ({ channel: "oracle", command })),
      { channel: "register", command: encodeUtf8(name) },
    ];
    return entryOutcomeCodec.decode(whole.apply(frameCodec.encode(parts), at(leaderEpoch)));
  };
  /** Enables claims, as a server does on the first request with a claim. */
  const keepClaims = (retentionMs = 0): void => {
    const settings = { maxClaims: 10, retentionMs, maxSessions: 10 };
    const command = { type: "claim-settings", epoch: leaderEpoch, now: 1_000, settings } as const;
    oracle.apply(commandCodec.encode(command), at(leaderEpoch));
  };
  return { oracle, register, apply, keepClaims };
}

function sequence(groups: Extract<OracleCommand, { type: "sequence" }>["groups"]): Uint8Array {
  return commandCodec.encode({ type: "sequence", groups });
}
