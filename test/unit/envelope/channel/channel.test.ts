import { setImmediate as turnOver } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { type ChannelOptions, channel } from "../../../../src/envelope/channel.ts";
import { type EntryOutcome, entryOutcomeCodec } from "../../../../src/envelope/frame.ts";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { slot } from "../../../../src/lib/base/ids.ts";
import type { ProposalOutcome } from "../../../../src/log.ts";
import { ScriptedLog } from "../../../support/oracle/scripted-log.ts";

const MIB = 1024 * 1024;

test("a tenant gets its own result, and the log gets the tenant's epoch", async () => {
  const log = new ScriptedLog();
  const proposed = channel(log, "orders").propose(encodeUtf8("a"), { epoch: epoch(5n) });
  await turnOver();
  expect(log.proposed).toMatchObject([
    { parts: [{ channel: "orders", command: encodeUtf8("a") }], options: { epoch: 5n } },
  ]);
  await log.settle();
  expect(await proposed).toEqual({ type: "applied", slot: 1, epoch: 1n, result: encodeUtf8("a") });
});

test("an outcome other than applied is passed on unchanged", async () => {
  const log = new ScriptedLog();
  const orders = channel(log, "orders", { windowEntries: 1 });
  const outcomes: readonly ProposalOutcome[] = [
    { type: "not-applied", reason: "epoch-differs" },
    { type: "unknown", reason: "snapshot" },
  ];
  const proposed = outcomes.map(() => orders.propose(encodeUtf8("a")));
  await turnOver();
  for (const outcome of outcomes) await log.settle(outcome);
  expect(await Promise.all(proposed)).toEqual(outcomes);
});

test("the caller may reuse its buffers immediately, also while the proposal waits", async () => {
  const log = new ScriptedLog();
  const orders = channel(log, "orders", { windowEntries: 1 });
  const bytes = encodeUtf8("a");
  const proposed = [orders.propose(bytes), orders.propose(bytes)];
  bytes.fill(0);
  await turnOver();
  await log.settle();
  await log.settle();
  expect(await Promise.all(proposed)).toMatchObject([
    { result: encodeUtf8("a") },
    { result: encodeUtf8("a") },
  ]);
});

describe("a tenant cannot exclude another from the log, even if", () => {
  test("it floods its channel", async () => {
    const log = new ScriptedLog();
    const loud = channel(log, "loud", { windowEntries: 4, maxWaiting: 100 });
    const calm = channel(log, "calm");
    const flood = Array.from({ length: 1_000 }, () => loud.propose(encodeUtf8("a")));
    void calm.propose(encodeUtf8("a"));
    await turnOver();
    expect(log.proposed.map(({ parts }) => parts[0]?.channel)).toEqual([
      "loud",
      "loud",
      "loud",
      "loud",
      "calm",
    ]);
    while (log.open > 0) await log.settle();
    const refused = (await Promise.all(flood)).filter(({ type }) => type === "not-applied");
    expect(refused).toEqual(Array(1_000 - 104).fill({ type: "not-applied", reason: "overloaded" }));
  });

  test("it aborts its proposals, and proposes again", async () => {
    const log = new ScriptedLog();
    const loud = channel(log, "loud", { windowEntries: 4 });
    for (let times = 0; times < 100; times++) {
      const patience = new AbortController();
      const proposed = loud.propose(encodeUtf8("a"), { signal: patience.signal });
      await turnOver();
      patience.abort();
      expect(await proposed).toMatchObject({ reason: "aborted" });
    }
    expect(log.open, "the log has not settled them, so they are in flight").toBe(4);
  });

  test("it fills the queue", async () => {
    const log = new ScriptedLog();
    const loud = channel(log, "loud", { windowEntries: 1 });
    const flood = Array.from({ length: 100 }, () => loud.propose(new Uint8Array(MIB)));
    await turnOver();
    while (log.open > 0) await log.settle();
    const kept = (await Promise.all(flood)).filter(({ type }) => type === "applied");
    expect(kept, "one in flight, 64 MiB that wait").toHaveLength(65);
  });

  test("it makes more reads than allowed", async () => {
    const log = new ScriptedLog();
    const loud = channel(log, "loud", { maxReads: 3 });
    const patience = new AbortController();
    const given = [
      loud.barrier({ signal: patience.signal }),
      loud.barrier({ signal: patience.signal }),
    ];
    const confirmed = loud.confirm(epoch(1n));
    patience.abort(new Error("enough"));
    for (const each of given) await expect(each).rejects.toThrow("enough");
    await expect(loud.barrier(), "the log still has three").rejects.toThrow(
      "TSO_OVERLOADED: 3 reads of channel loud are waiting, which is the limit",
    );
    expect(await loud.confirm(epoch(1n))).toBe(false);
    expect(log.reads).toHaveLength(3);
    for (const read of log.reads) read.resolve(true);
    expect(await confirmed).toBe(true);
    const again = loud.barrier();
    log.reads[3]?.resolve(true);
    await again;
  });
});

describe("a proposal that is aborted", () => {
  test("in the moment in which it is admitted is not applied, and the next one is admitted", async () => {
    const log = new ScriptedLog();
    const orders = channel(log, "orders", { windowEntries: 1 });
    const patience = new AbortController();
    void orders.propose(encodeUtf8("a"));
    const second = orders.propose(encodeUtf8("b"), { signal: patience.signal });
    const third = orders.propose(encodeUtf8("c"));
    await turnOver();
    // The abort fires as the first proposal settles and makes room for the second.
    void log.proposed[0]?.answer.promise.then(() => patience.abort());
    await log.settle();
    expect(await second).toEqual({ type: "not-applied", reason: "aborted" });
    await log.settle();
    expect(await third).toMatchObject({ type: "applied" });
    expect(log.proposed).toHaveLength(2);
  });

  test("admits smaller ones behind it immediately", async () => {
    const log = new ScriptedLog();
    const orders = channel(log, "orders", { windowBytes: 10 });
    const patience = new AbortController();
    void orders.propose(new Uint8Array(6));
    const long = orders.propose(new Uint8Array(9), { signal: patience.signal });
    void orders.propose(new Uint8Array(4));
    await turnOver();
    expect(log.open).toBe(1);
    patience.abort();
    expect(await long).toEqual({ type: "not-applied", reason: "aborted" });
    expect(log.proposed.map(({ parts }) => parts[0]?.command.length)).toEqual([6, 4]);
  });

  test("before it is proposed never reaches the log", async () => {
    const log = new ScriptedLog();
    const orders = channel(log, "orders", { windowEntries: 1 });
    const signal = AbortSignal.abort();
    expect(await orders.propose(encodeUtf8("a"), { signal })).toEqual({
      type: "not-applied",
      reason: "aborted",
    });
    void orders.propose(encodeUtf8("b"));
    expect(await orders.propose(encodeUtf8("c"), { signal })).toEqual({
      type: "not-applied",
      reason: "aborted",
    });
    expect(log.proposed).toHaveLength(1);
  });
});

test("an entry for a channel that a member lacks is not proposed, even if no member lacked it when the proposal began to wait", async () => {
  const log = new ScriptedLog();
  const orders = channel(log, "orders", { windowEntries: 1 });
  const unknown = { type: "not-applied", reason: "channel-unknown" };
  const first = orders.propose(encodeUtf8("a"));
  const second = orders.propose(encodeUtf8("b"));
  await turnOver();
  log.unknown.add("orders");
  await log.settle();
  expect(await first).toMatchObject({ type: "applied" });
  expect(await second).toMatchObject(unknown);
  expect(
    await channel(log, "bills").proposeTogether(
      [{ channel: "orders", command: encodeUtf8("c") }],
      encodeUtf8("d"),
    ),
  ).toMatchObject(unknown);
  log.unknown.clear();
  void orders.propose(encodeUtf8("e"));
  await turnOver();
  expect(log.open, "a refusal takes no room").toBe(1);
});

describe("a compound entry", () => {
  const earlier = [
    { channel: "oracle", command: encodeUtf8("a") },
    { channel: "bills", command: encodeUtf8("b") },
  ];
  const together = async (outcome: EntryOutcome) => {
    const log = new ScriptedLog();
    const proposed = channel(log, "orders").proposeTogether(earlier, encodeUtf8("c"));
    await turnOver();
    expect(log.proposed[0]?.parts).toEqual([
      ...earlier,
      { channel: "orders", command: encodeUtf8("c") },
    ]);
    void log.settle({
      type: "applied",
      slot: slot(9),
      epoch: epoch(2n),
      result: entryOutcomeCodec.encode(outcome),
    });
    return proposed;
  };

  test("has a result for each part", async () => {
    const results = ["1", "2", "3"].map(encodeUtf8);
    expect(await together({ type: "applied", results })).toEqual({
      type: "applied",
      slot: 9,
      epoch: 2n,
      result: results[2],
      earlier: results.slice(0, 2),
    });
  });

  test.each([
    [0, "oracle"],
    [1, "bills"],
    [2, "orders"],
  ])("names the channel if part %i (%s) is refused", async (part, name) => {
    const result = encodeUtf8("no");
    expect(await together({ type: "refused", part, result })).toEqual({
      type: "refused",
      channel: name,
      result,
    });
  });

  test("rejects with TSO_INVALID_ARGUMENT if it is invalid", async () => {
    await expect(together({ type: "malformed", detail: "bills has no draft" })).rejects.toThrow(
      "TSO_INVALID_ARGUMENT: invalid entry: bills has no draft",
    );
  });
});

describe("invalid arguments are refused before anything is encoded, and take no room", () => {
  const command = encodeUtf8("a");
  test.each<readonly [string, Parameters<ReturnType<typeof channel>["proposeTogether"]>, string]>([
    ["a string instead of a command", [[], "a" as never], "the command for orders is a String"],
    [
      "an undefined earlier command",
      [[{ channel: "oracle", command: undefined as never }], command],
      "the command for oracle is undefined",
    ],
    [
      "an invalid channel name, which would stop every node",
      [[{ channel: "Oracle", command }], command],
      'channel "Oracle": a name has',
    ],
    [
      "17 parts",
      [Array(16).fill({ channel: "oracle", command }), command],
      "an entry has 17 parts, but the limit is 16",
    ],
  ])("%s", async (_, proposal, message) => {
    const log = new ScriptedLog();
    const orders = channel(log, "orders", { windowEntries: 1 });
    await expect(orders.proposeTogether(...proposal)).rejects.toThrow(`TSO_INVALID_ARGUMENT: `);
    await expect(orders.proposeTogether(...proposal)).rejects.toThrow(message);
    void orders.propose(command);
    await turnOver();
    expect(log.proposed).toHaveLength(1);
  });
});

test("a log that rejects against its contract does not leak capacity", async () => {
  const log = new ScriptedLog();
  const { propose } = log;
  log.propose = () => {
    throw new Error("a bug");
  };
  const orders = channel(log, "orders", { windowEntries: 1 });
  await expect(orders.propose(encodeUtf8("a"))).rejects.toThrow("a bug");
  log.propose = propose;
  void orders.propose(encodeUtf8("b"));
  await turnOver();
  expect(log.open).toBe(1);
});

test.each<readonly [string, ChannelOptions, string]>([
  ["", {}, 'channel ""'],
  ["orders", { windowEntries: 0 }, "windowEntries 0 must be a whole number from 1"],
  ["orders", { maxWaitingBytes: Number.NaN }, "maxWaitingBytes NaN must be"],
])("a channel named %j with %j is refused", (name, options, message) => {
  expect(() => channel(new ScriptedLog(), name, options)).toThrow(`TSO_INVALID_OPTION: ${message}`);
});
