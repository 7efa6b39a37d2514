import * as fc from "fast-check";
import { test } from "vitest";
import { property } from "../../../support/property.ts";
import { Reached } from "../../../support/reached.ts";
import { seedsUpTo } from "../../../support/seeds.ts";
import { anyDisaster, type Disaster, simulateDisasters } from "./disasters.ts";

const reached = new Reached();
const afterRuns = reached.require(60, [
  "a late first bookmark",
  "a late second bookmark",
  "a late seal",
  "an append lands during the next recovery",
  "an append lands after the next recovery",
]);

property(
  "after losses and recoveries, no number repeats, and timestamps, epochs and lease tokens rise",
  fc.property(
    fc.nat(),
    fc.boolean(),
    fc.noBias(fc.array(anyDisaster, { minLength: 1, maxLength: 3 })),
    (seed, isConsecutive, disasters) => simulateDisasters(seed, isConsecutive, disasters, reached),
  ),
  { runs: 60, afterRuns },
);

const LOST_TAIL: Disaster = {
  loses: "tail",
  witnesses: "follower",
  readEnds: "after a page",
  repeatsAppend: false,
  reusesPositions: false,
  source: "storage",
  lateAppend: undefined,
};

// The property draws each of these combinations too rarely for one run.
test.each<[string, boolean, Partial<Disaster>]>([
  ["a witness continues reading past reused positions", true, { witnesses: "overtaken follower" }],
  ["an emptied log continues at later positions", false, { loses: "log" }],
  ["the log continues a backup up to an alarm", true, { source: "last backup" }],
  ["a backup has only a part of the lost tail", true, { source: "backup of the tail" }],
  ["a lost record arrives again after new entries", true, { repeatsAppend: true }],
])("a recovery keeps every record if %s", async (_, isConsecutive, conditions) => {
  for (const seed of seedsUpTo(6)) {
    await simulateDisasters(seed, isConsecutive, [{ ...LOST_TAIL, ...conditions }]);
  }
});

test("nodes keep every record if a trim in flight makes a lost tail look trimmed", async () => {
  await simulateDisasters(1106111956, false, [
    { ...LOST_TAIL, loses: "nothing", witnesses: "overtaken follower" },
    { ...LOST_TAIL, witnesses: "all", source: "last backup" },
  ]);
});

test("a recovery keeps every record if a lost one returns to the snapshot's position", async () => {
  const unwitnessed = { ...LOST_TAIL, witnesses: "none", readEnds: "with its connection" } as const;
  await simulateDisasters(1742336409, true, [
    { ...unwitnessed, source: "last backup" },
    { ...unwitnessed, repeatsAppend: true },
  ]);
});
