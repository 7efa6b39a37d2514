import * as fc from "fast-check";
import { beforeEach, expect, test } from "vitest";
import { type Channel, channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { decodeUtf8Strict, encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { slot } from "../../../../src/lib/base/ids.ts";
import type {
  AppliedAt,
  Leadership,
  ProposalOutcome,
  ReplicatedLog,
  StateMachine,
} from "../../../../src/log.ts";
import { blockStarts, describeRefusal, takeBlocks } from "../../../../src/oracle/blocks.ts";
import { logDriver } from "../../../../src/oracle/drivers/log.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import { property } from "../../../support/property.ts";

const leaderEpoch = epoch(1n);

/** A log of one node, which decides immediately. */
class OneNodeLog implements ReplicatedLog {
  readonly #machine: StateMachine;
  #last = 0;

  constructor(machine: StateMachine) {
    this.#machine = machine;
  }

  async propose(command: Uint8Array): Promise<ProposalOutcome> {
    const at: AppliedAt = { slot: slot(++this.#last), epoch: leaderEpoch, earlier: [] };
    return {
      type: "applied",
      slot: at.slot,
      epoch: leaderEpoch,
      result: this.#machine.apply(command, at),
    };
  }

  async barrier(): Promise<void> {}

  async confirm(): Promise<boolean> {
    return true;
  }

  async *leadership(): AsyncGenerator<Leadership> {
    yield { role: "leader", epoch: leaderEpoch };
  }
}

/** Returns the number that a title was given, and refuses an empty title. */
class Titles implements StateMachine {
  apply(title: Uint8Array, { earlier }: AppliedAt): Uint8Array {
    return encodeUtf8(`${decodeUtf8Strict(title)}: ${blockStarts(earlier[0]).join(" and ")}`);
  }

  check(title: Uint8Array): Uint8Array | undefined {
    return title.length === 0 ? encodeUtf8("no title") : undefined;
  }

  capture(): never {
    throw new Error("unexpected call");
  }

  stage(): never {
    throw new Error("unexpected call");
  }
}

let oracle: OracleMachine;
let log: ReplicatedLog;
let titles: Channel;

beforeEach(() => {
  oracle = new OracleMachine();
  log = new OneNodeLog(envelope({ oracle, titles: new Titles() }));
  titles = channel(log, "titles");
});

async function takeOver(): Promise<void> {
  await logDriver({ log: channel(log, "oracle"), machine: oracle }).submit({
    type: "take-over",
    epoch: leaderEpoch,
    now: 1,
    failoverAdvanceMs: 1,
    maxClockJumpMs: 1_000,
    limits: DEFAULT_LIMITS,
  });
}

const numbers = {
  channel: "oracle",
  command: takeBlocks({ key: "pages", count: 3 }, { key: "books", count: 1 }),
};

test("the proposer gets the result of its own machine, and those of the earlier parts", async () => {
  await takeOver();
  await titles.proposeTogether([numbers], encodeUtf8("Emma"));
  const outcome = await titles.proposeTogether([numbers], encodeUtf8("Persuasion"));
  expect(outcome).toMatchObject({
    type: "applied",
    slot: 3,
    epoch: leaderEpoch,
    result: encodeUtf8("Persuasion: 3 and 1"),
  });
  expect(outcome.type === "applied" && outcome.earlier.map(blockStarts)).toEqual([[3n, 1n]]);
  expect(await titles.propose(encodeUtf8("Emma"))).toEqual({
    type: "applied",
    slot: 4,
    epoch: leaderEpoch,
    result: encodeUtf8("Emma: "),
  });
});

test("the outcome names the channel that refused, and no number is used up", async () => {
  const tooEarly = await titles.proposeTogether([numbers], encodeUtf8("Emma"));
  expect(tooEarly).toMatchObject({ type: "refused", channel: "oracle" });
  expect(tooEarly.type === "refused" && describeRefusal(tooEarly.result)).toBe("no-limits");
  await takeOver();
  expect(await titles.proposeTogether([numbers], new Uint8Array())).toEqual({
    type: "refused",
    channel: "titles",
    result: encodeUtf8("no title"),
  });
  expect(await titles.proposeTogether([numbers], encodeUtf8("Emma"))).toMatchObject({
    result: encodeUtf8("Emma: 0 and 0"),
  });
});

property(
  "a result that is not a block yields no numbers, and stops no machine",
  fc.property(fc.option(fc.uint8Array({ maxLength: 20 }), { nil: undefined }), (result) => {
    expect(blockStarts(result)).toEqual([]);
  }),
);

test("a result of a newer release, or a refusal, yields no numbers either", () => {
  expect(blockStarts(Uint8Array.of(0x92, 2, 0x90))).toEqual([]); // [2, []]
  const at = { slot: slot(1), epoch: leaderEpoch, earlier: [] };
  expect(blockStarts(new OracleMachine().apply(numbers.command, at))).toEqual([]);
});
