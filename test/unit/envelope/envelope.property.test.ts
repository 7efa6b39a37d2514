/**
 * Compares three machines with three plain maps, over random entries, and their snapshots, intact
 * and damaged.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import { type EntryOutcome, entryOutcomeCodec, frameCodec } from "../../../src/envelope/frame.ts";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { messageOf, OracleError } from "../../../src/lib/base/errors.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import type { AppliedAt, Prepared, StateMachine } from "../../../src/log.ts";
import { SILENT_TALLY, TALLY_MAX, TallyMachine } from "../../support/paxos/tally-machine.ts";
import { property } from "../../support/property.ts";

interface Addition {
  readonly channel: string;
  readonly key: string;
  readonly number: number;
}
type Entry = readonly Addition[];
type Sums = Readonly<Record<string, Readonly<Record<string, number>>>>;

const CHANNELS = ["first", "second", "third"] as const;
const NOTHING: Sums = { first: {}, second: {}, third: {} };
const AT: AppliedAt = { slot: slot(1), epoch: epoch(1n), earlier: [] };

const anyAddition: fc.Arbitrary<Addition> = fc.record({
  channel: fc.constantFrom(...CHANNELS),
  key: fc.constantFrom("a", SILENT_TALLY),
  number: fc.integer({ min: 1, max: 4 }),
});
const anyEntry = fc.oneof(
  fc.tuple(anyAddition),
  fc.array(anyAddition, { minLength: 2, maxLength: 5 }),
);
const anyEntries = fc.array(anyEntry, { maxLength: 20, size: "max" });

property(
  "an entry applies all its parts, or nothing at all",
  fc.property(anyEntries, (entries) => {
    const world = newWorld();
    let sums = NOTHING;
    for (const entry of entries) {
      const expected = foretell(sums, entry);
      expect(world.apply(entry)).toEqual(expected.outcome);
      sums = expected.sums;
      expect(world.sums()).toEqual(sums);
      expect(world.machines.map(({ open }) => open)).toEqual([0, 0, 0]);
    }
  }),
  { quickRuns: 100, coreRuns: 25 },
);

// `StateMachine.skippedEntryWarning` documents the refusal, and `membersWithoutFormat` the stop.
property(
  "a malformed entry changes nothing, and every node refuses it identically or stops",
  fc.property(anyEntries, fc.uint8Array({ maxLength: 60 }), (entries, bytes) => {
    const here = newWorld();
    const there = newWorld();
    for (const entry of entries) for (const world of [here, there]) world.apply(entry);
    const before = here.sums();
    expect(here.whole.skippedEntryWarning).toBeUndefined();
    const met = whatComesOf(here.whole, bytes);
    if (!met.startsWith("stops")) {
      expect(here.whole.skippedEntryWarning).toContain(`entry ${AT.slot}`);
    }
    expect(met).toEqual(whatComesOf(there.whole, bytes));
    expect(met).toMatch(
      /an entry of an envelope (is malformed|has format)|is not an envelope entry, and no envelope entry precedes it/,
    );
    expect(here.sums()).toEqual(before);
  }),
);

property(
  "a snapshot is the state after one entry, whatever is applied while it is read",
  fc.property(
    anyEntries,
    anyEntries,
    fc.array(fc.boolean(), { minLength: 6, maxLength: 6 }),
    async (before, after, slow) => {
      const world = newWorld(slow);
      for (const entry of before) world.apply(entry);
      const then = world.sums();
      const view = world.whole.capture();
      const rest = [...after];
      const applyNext = (): void => void rest.splice(0, 1).map(world.apply);
      applyNext();
      const pieces: Uint8Array[] = [];
      for await (const piece of view.chunks()) {
        pieces.push(piece);
        applyNext();
      }
      view.release();

      const restored = newWorld(slow.toReversed());
      for (const entry of after) restored.apply(entry);
      const empty = restored.sums();
      const prepared = await build(restored.whole, pieces);
      expect(restored.sums(), "nothing is installed yet").toEqual(empty);
      prepared.install();
      expect(restored.sums()).toEqual(then);
    },
  ),
);

type Damage = "missing" | "doubled" | "moved" | "later" | "cut" | "foreign";

property(
  "a snapshot with a missing, repeated or misplaced chunk, or one of a newer release, is refused and installs nothing",
  fc.property(
    anyEntries,
    fc.constantFrom<Damage>("missing", "doubled", "moved", "later", "cut", "foreign"),
    fc.nat(),
    fc.nat(),
    async (entries, damage, one, other) => {
      const world = newWorld();
      for (const entry of entries) world.apply(entry);
      const pieces: Uint8Array[] = [];
      for await (const piece of world.whole.capture().chunks()) pieces.push(piece);
      const from = one % pieces.length;
      const to = other % pieces.length;
      const [piece = new Uint8Array()] = pieces.splice(from, 1);
      if (damage === "doubled") pieces.splice(from, 0, piece, piece);
      if (damage === "moved") {
        pieces.splice(to === from ? (from + 1) % (pieces.length + 1) : to, 0, piece);
      }
      if (damage === "later") {
        pieces.splice(from, 0, Uint8Array.of(piece[0] ?? 0, 2, ...piece.subarray(2)));
      }
      if (damage === "cut") pieces.splice(from);
      if (damage === "foreign") pieces.splice(from, 0, encodeUtf8("a3"));

      const restored = newWorld();
      restored.apply([{ channel: "first", key: "a", number: 1 }]);
      await expect(build(restored.whole, pieces), `${damage} ${from} ${to}`).rejects.toThrow(
        OracleError,
      );
      expect(restored.sums()).toEqual({ ...NOTHING, first: { a: 1 } });
    },
  ),
);

function whatComesOf(machine: StateMachine, bytes: Uint8Array): string {
  try {
    const outcome = entryOutcomeCodec.decode(machine.apply(bytes, AT));
    return outcome.type === "malformed" ? outcome.detail : outcome.type;
  } catch (error) {
    return `stops: ${messageOf(error)}`;
  }
}

/** Computes the expected outcome of an entry from the model's three maps. */
function foretell(
  sums: Sums,
  entry: Entry,
): { readonly outcome: EntryOutcome; readonly sums: Sums } {
  const channels = entry.map(({ channel }) => channel);
  if (channels.indexOf(channels.at(-1) ?? "") < channels.length - 1) {
    return {
      outcome: { type: "malformed", detail: "its last part shares a channel with another" },
      sums,
    };
  }
  let next = sums;
  const results: string[] = [];
  for (const [part, { channel, key, number }] of entry.entries()) {
    const sum = (next[channel]?.[key] ?? 0) + number;
    if (sum > TALLY_MAX) {
      const result = encodeUtf8(key === SILENT_TALLY ? "" : `${key} is full`);
      return {
        outcome:
          entry.length === 1
            ? { type: "applied", results: [result] }
            : { type: "refused", part, result },
        sums,
      };
    }
    next = { ...next, [channel]: { ...next[channel], [key]: sum } };
    const own = key === SILENT_TALLY ? "" : `${key}${sum}`;
    results.push(part === entry.length - 1 ? [own, ...results].join(" after ") : own);
  }
  return { outcome: { type: "applied", results: results.map(encodeUtf8) }, sums: next };
}

function newWorld(slow: readonly boolean[] = []) {
  const machines = CHANNELS.map((_, index) => new TallyMachine(slow[index]));
  const whole = envelope(
    Object.fromEntries(
      CHANNELS.map((channel, index) => [channel, machines[index] ?? new TallyMachine()]),
    ),
  );
  const sums = (): Sums =>
    Object.fromEntries(
      CHANNELS.map((channel, index) => [
        channel,
        Object.fromEntries(machines[index]?.tallies ?? []),
      ]),
    );
  const apply = (entry: Entry): EntryOutcome => {
    const parts = entry.map(({ channel, key, number }) => ({
      channel,
      command: encodeUtf8(`${key}${number}`),
    }));
    return entryOutcomeCodec.decode(whole.apply(frameCodec.encode(parts), AT));
  };
  return { machines, whole, sums, apply };
}

async function build(machine: StateMachine, pieces: readonly Uint8Array[]): Promise<Prepared> {
  const sink = machine.stage();
  for (const piece of pieces) await sink.write(piece);
  return sink.finish();
}
