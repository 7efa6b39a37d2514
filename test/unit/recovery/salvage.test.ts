/** Each rule by which `recoverHostLog` keeps or drops a round that follows an erased entry. */
import { crc32 } from "node:zlib";
import { describe, expect, test } from "vitest";
import { encodeMarker, formatWriter } from "../../../src/backends/host-log/record.ts";
import { epochFromParts } from "../../../src/lib/base/epoch.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import {
  bid,
  commands,
  marker,
  oracleEntry,
  recoverLog,
  round,
  SNAPSHOT_DIGEST,
} from "./salvage-logs.ts";

const FIRST = commands({ by: "A2", read: 10 }, round(0, "first"));
const isWarning = (line: string) => line.startsWith("- warning: ");
const EPOCH = epochFromParts(0n, 5n);

function take(key: string): OracleCommand {
  return { type: "sequence", groups: [[{ key, count: 1 }]] };
}

function takeOver(maxKeys: number): Uint8Array {
  return oracleEntry({
    type: "take-over",
    epoch: EPOCH,
    now: Date.UTC(2026, 0, 1),
    failoverAdvanceMs: 1_000,
    maxClockJumpMs: 1_000,
    limits: { ...DEFAULT_LIMITS, maxKeys },
  });
}

describe("the records that a recovery trusts", () => {
  test("a copy, a deposed leader's record and a failed bid have no effect", async () => {
    const { keys, report } = await recoverLog({
      11: FIRST,
      12: FIRST,
      13: bid({ by: "C1", read: 10 }),
      14: bid({ by: "B1", read: 13 }),
      15: commands({ by: "A3", read: 13 }, round(1, "deposed")),
      16: commands({ by: "B2", read: 15, epoch: 14 }, round(1, "second")),
    });
    expect(keys).toEqual(["first", "second"]);
    expect(report[0]).toContain("2 of the 2 rounds");
    expect(report.join()).not.toContain("could not be kept");
  });

  test("nothing after a missing bid is kept, although only a later record reveals it", async () => {
    const { keys } = await recoverLog({
      11: FIRST,
      13: commands({ by: "A3", read: 11 }, round(1, "deposed")),
      14: marker({ by: "B2", read: 13, epoch: 12 }),
    });
    expect(keys).toEqual(["first"]);
  });

  test("a missing bid is noticed behind one that it has defeated", async () => {
    const { keys } = await recoverLog({
      11: FIRST,
      13: commands({ by: "A3", read: 11 }, round(1, "deposed")),
      14: commands({ by: "A4", read: 11 }),
      15: bid({ by: "C1", read: 14 }),
      16: marker({ by: "B2", read: 12, epoch: 12 }),
    });
    expect(keys).toEqual(["first"]);
  });

  test.each([
    ["directly", {}],
    ["after a heartbeat", { 13: commands({ by: "A4", read: 12 }) }],
  ])("a round that follows a missing record %s is lost", async (_, between) => {
    const by = `A${4 + Object.keys(between).length}`;
    const { keys, report } = await recoverLog({
      11: FIRST,
      ...between,
      14: commands({ by, read: 13 }, round(1, "void")),
    });
    expect(keys).toEqual(["first"]);
    expect(report[0]).toContain("1 of the 2 rounds");
    expect(report.find(isWarning)).toContain("1 of those rounds");
  });

  test("a leader whose bid arrived late may skip serials, but not up to a round", async () => {
    const late = { 11: FIRST, 12: bid({ by: "B1", read: 11 }) };
    const second = commands({ by: "B4", read: 13, epoch: 12 }, round(1, "second"));
    const begin = commands({ by: "B3", read: 12, epoch: 12 }, takeOver(100));
    expect((await recoverLog({ ...late, 13: begin, 14: second })).keys).toContain("second");
    expect((await recoverLog({ ...late, 14: second })).keys).toEqual(["first"]);
  });

  test("rounds are reported as lost if a missing record has defeated a bid", async () => {
    const { keys, report } = await recoverLog({
      11: FIRST,
      13: bid({ by: "C1", read: 11 }),
      14: commands({ by: "A4", read: 13 }, round(1, "second")),
    });
    expect(keys).toEqual(["first"]);
    expect(report[0]).toContain("1 of the 2 rounds");
  });

  test("a lost leader does not continue under the reused epoch of another", async () => {
    const { keys } = await recoverLog({
      11: FIRST,
      12: bid({ by: "B1", read: 11 }),
      13: commands({ by: "C2", read: 12, epoch: 12 }),
      14: commands({ by: "C3", read: 13, epoch: 12 }, round(1, "of the lost tail")),
    });
    expect(keys).toEqual(["first"]);
  });

  test("a record is not kept at a position that its writer had already read", async () => {
    const { keys } = await recoverLog({
      11: FIRST,
      12: commands({ by: "A3", read: 12 }, round(1, "of the lost tail")),
    });
    expect(keys).toEqual(["first"]);
  });

  test.each([
    ["an alarm", encodeMarker("alarm", "B", 20)],
    ["a seal", encodeMarker("seal", formatWriter(7, "R"))],
  ])("a round after %s is neither kept nor reported, as no node applied it", async (_, stop) => {
    const late = commands({ by: "A3", read: 11 }, round(1, "late"));
    const { keys, report } = await recoverLog({ 11: FIRST, 12: stop, 13: late });
    expect(keys).toEqual(["first"]);
    expect(report[0]).toContain("1 of the 1 rounds");
  });

  test("nothing after a record of a later generation is kept", async () => {
    const { keys } = await recoverLog({
      11: FIRST,
      12: marker({ by: "B1", read: 11, generation: 7 }),
      13: commands({ by: "A3", read: 11 }, round(1, "late")),
    });
    expect(keys).toEqual(["first"]);
  });

  test.each([
    ["a record of an earlier generation", marker({ by: "B1", read: 60, epoch: 50 })],
    ["a copy of the last seal", encodeMarker("seal", formatWriter(7, "R"))],
  ])("%s stops nothing", async (_, late) => {
    const first = commands({ by: "A2", read: 10, generation: 7 }, round(0, "first"));
    const second = commands({ by: "A3", read: 12, generation: 7 }, round(1, "second"));
    const state = { generation: 7 };
    const { keys } = await recoverLog({ 11: first, 12: late, 13: second }, { state });
    expect(keys).toEqual(["first", "second"]);
  });
});

describe("without the snapshot's own entry", () => {
  const successor = {
    10: undefined,
    11: bid({ by: "B1", read: 10 }),
    12: commands({ by: "B2", read: 11, epoch: 11 }, round(0, "first")),
  };

  test("the last record of the snapshot's leader proves the history", async () => {
    expect((await recoverLog(successor)).keys).toEqual(["first"]);
  });

  test("the next record of that leader proves it too", async () => {
    expect((await recoverLog({ 9: undefined, 10: undefined, 11: FIRST })).keys).toEqual(["first"]);
  });

  test.each([
    ["is gone", { 9: undefined }],
    ["has another writer", { 9: commands({ by: "C1", read: 8 }) }],
    ["has another serial", { 9: commands({ by: "A0", read: 8 }) }],
    ["has been appended again", { 9: undefined, 10: commands({ by: "A1", read: 8 }) }],
  ])("a successor's rounds are lost if that last record %s", async (_, change) => {
    const { keys, report } = await recoverLog({ ...successor, ...change });
    expect(keys).toEqual([]);
    expect(report[0]).toContain("0 of the 1 rounds");
  });

  test("a snapshot from before the first leader needs no proof, and gets its limits", async () => {
    const { keys } = await recoverLog(
      {
        9: undefined,
        10: undefined,
        11: bid({ by: "B1", read: 10, epoch: 0 }),
        12: commands({ by: "B2", read: 11, epoch: 11 }, takeOver(100), round(0, "first")),
      },
      { state: { epoch: 0, leader: undefined } },
    );
    expect(keys).toEqual(["first"]);
  });
});

describe("the commands between the rounds", () => {
  const recoverEntries = (entries: readonly Uint8Array[], maxKeys = 100) =>
    recoverLog({ 11: commands({ by: "A2", read: 10 }, ...entries) }, { maxKeys });
  const init = { type: "sequence-init", key: "credits", first: 4711n, epoch: EPOCH } as const;

  test("a hand-written command is lost with its number, and the report names its machine", async () => {
    const receipt = oracleEntry(take("receipts"), "a receipt");
    const { keys, journal, report } = await recoverEntries([receipt, round(0, "first")]);
    expect(keys).toEqual(["first"]);
    expect(journal.texts).toEqual([]);
    expect(report.find(isWarning)).toMatch(/journal.*consumer/);
  });

  test("a take-over changes neither the limits nor the bound of the lost leases", async () => {
    const { oracle } = await recoverEntries([takeOver(200), round(0, "first")]);
    const { oracle: control } = await recoverEntries([round(0, "first")]);
    expect(oracle.limits?.maxKeys).toBe(100);
    expect([...oracle.leases()]).toEqual([...control.leases()]);
  });

  test("malformed entries and commands are skipped", async () => {
    const command = oracleEntry(take("receipts")).with(-1, 0xc1);
    const { keys } = await recoverEntries([Uint8Array.of(0x92, 100), command, round(0, "first")]);
    expect(keys).toEqual(["first"]);
  });

  test.each([
    ["before", 0n],
    ["after", 1n],
  ])("all machines stop at a round that ran %s a client used its sequence", async (_, number) => {
    const { keys, report } = await recoverEntries([
      oracleEntry(take("shared")),
      round(0, "first"),
      round(1, "shared", "ledger", number),
      round(0, "later", "other"),
    ]);
    expect(keys).toEqual(["first"]);
    expect(report[0]).toContain("1 of the 3 rounds");
  });

  test("a void attempt stops no machine if clients have used only other sequences", async () => {
    const { keys } = await recoverEntries([
      oracleEntry(take("receipts")),
      round(0, "first"),
      round(1, "first"),
      round(0, "later", "other"),
    ]);
    expect(keys).toEqual(["first", "later"]);
  });

  test("a round is lost if other callers may have left no room for its sequence", async () => {
    const entries = [oracleEntry(take("receipts")), round(0, "first"), round(1, "second")];
    expect((await recoverEntries(entries, 2)).keys).toEqual(["first"]);
    expect((await recoverEntries(entries, 3)).keys).toEqual(["first", "second"]);
  });

  test("raised limits make room for later rounds", async () => {
    const limits = { ...DEFAULT_LIMITS, maxKeys: 2 };
    const raise = oracleEntry({ type: "raise-limits", epoch: EPOCH, limits });
    const { keys } = await recoverEntries([round(0, "first"), raise, round(1, "second")], 1);
    expect(keys).toEqual(["first", "second"]);
  });

  test("a first value is kept", async () => {
    const { sequences } = await recoverEntries([oracleEntry(init), round(0, "first")]);
    expect(sequences).toEqual({ credits: 4711n, first: 1n });
  });

  test.each([
    ["after a number", [oracleEntry(take("credits")), oracleEntry(init)]],
    ["in a compound entry", [oracleEntry(init, "a line")]],
  ])("a first value that was refused %s is not kept", async (_, entries) => {
    expect((await recoverEntries([...entries, round(0, "first")])).keys).toEqual(["first"]);
  });

  test("a void attempt is not reported as a lost round", async () => {
    const entries = [round(0, "first"), round(1, "first"), round(1, "second")];
    expect((await recoverEntries(entries)).report[0]).toContain("2 of the 2 rounds");
  });
});

describe("a replay over a position that a later record names as its epoch", () => {
  const inFlight = commands({ by: "A2", read: 10, digest: SNAPSHOT_DIGEST }, round(0, "first"));
  const witness = marker({ by: "B2", read: 11, epoch: 11 });

  test("drops the record that the deposed leader had in flight", async () => {
    expect((await recoverLog({ 12: inFlight })).keys).toEqual(["first"]);
    expect((await recoverLog({ 12: inFlight, 13: witness })).keys).toEqual([]);
  });

  test("keeps that record if the log has reused the position", async () => {
    const reused = marker({ by: "C1", read: 10 });
    expect((await recoverLog({ 11: reused, 12: inFlight, 13: witness })).keys).toEqual(["first"]);
  });

  test("keeps that record if a digest shows that its leader continued", async () => {
    const next = commands({ by: "A3", read: 12, digest: crc32(inFlight, SNAPSHOT_DIGEST) });
    expect((await recoverLog({ 12: inFlight, 13: next, 14: witness })).keys).toEqual(["first"]);
  });
});

describe("a recovery is refused", () => {
  test("without allowOutdatedSnapshot, and says how many rounds it would keep", async () => {
    const second = commands({ by: "A3", read: 11 }, round(1, "second"));
    const options = { allowOutdatedSnapshot: false };
    await expect(recoverLog({ 11: FIRST, 12: second }, { options })).rejects.toThrow(
      /2 of the 2 rounds.*allowOutdatedSnapshot/,
    );
  });

  test("if a sequence that only the later rounds have is not listed", async () => {
    const options = { allowUnlistedKeys: false };
    await expect(recoverLog({ 11: FIRST }, { options })).rejects.toThrow(/"first".*sequences/);
  });

  test("if the release lacks the machine of a later round", async () => {
    const unknown = commands({ by: "A2", read: 10 }, round(0, "first", "payments"));
    await expect(recoverLog({ 11: unknown })).rejects.toThrow("payments");
  });
});
