/** The whole life of an application. `npm run life` runs more seeds. */
import { test } from "vitest";
import { type Action, simulateLife } from "../../support/life/simulation.ts";
import { nightlyOnly, seedsUpTo } from "../../support/seeds.ts";

test.each(seedsUpTo(12))("whatever reports success agrees with the model, with seed %i", (seed) =>
  simulateLife(seed),
);

test("a base that a slow clock has dated does not hide an earlier history", () =>
  simulateLife(1937, [
    "lose all disks",
    "turn a clock",
    "add a machine",
    "revert",
    "damage a file",
    "fill a volume",
  ]));

test("a second clock jump does not withdraw the times of a base", () =>
  simulateLife(11144, ["turn a clock", "damage a file", "revert", "turn a clock"]));

test("a fast clock makes a time ambiguous even just after its correction", () =>
  simulateLife(617, ["turn a clock", "turn a clock"]));

test("a lagging node takes no base that a short copy would misdate", () =>
  simulateLife(21933, [
    "lose all disks",
    "lose all disks",
    "lose one disk",
    "migrate",
    "copy a live archive",
  ]));

test("a slow clock does not hide commands that a backup's feed has dropped", () =>
  simulateLife(31432, ["turn a clock", "copy a live archive"]));

test("an interrupted revert that an archive's gap prevents from finishing stays correctable", () =>
  simulateLife(41173, ["turn a clock", "damage a file", "kill", "revert transfers"]));

test("a backup that is damaged before its range is saved does not become a base", () =>
  simulateLife(71828, ["retire", "lose one disk", "migrate", "age", "damage a file"]));

test("rolled-back data volumes repeat no number of the archives' commands", () =>
  simulateLife(2, ["roll back volumes"]));

test("rolled-back data volumes repeat no number that only a base backup has", () =>
  simulateLife(1, ["roll back volumes"]));

test("one member's archive stops a cluster whose other machines were rolled back", () =>
  simulateLife(1, ["roll back machines"]));

test("a bucket that has received two archives restores the newer one", () =>
  simulateLife(3, ["replace an archive"]));

test("an old backup alongside newer archives repeats none of their numbers", () =>
  simulateLife(1, ["restore an old backup"]));

test("an archive that a restore omitted stops the cluster when its member joins", () =>
  simulateLife(4, ["omit archives"]));

test("with complete records, an omitted archive is refused but stops nobody", () =>
  simulateLife(1, ["omit archives"]));

test("a clock jump prunes no base that is still needed", () =>
  simulateLife(3, ["migrate", "turn a clock"]));

test("a restore prefers the freshest archive", () =>
  simulateLife(2, ["lose two disks", "lose all disks"]));

test("a recovery repeats no number from getSeq that the given archives have", () =>
  simulateLife(1, ["recover a stale disk"]));

test("old nodes issue nothing alongside their restored successor", () =>
  simulateLife(1, ["start old nodes"]));

test("erasure covers a retired machine", () => simulateLife(1, ["erase a row"]));

test("a branch that was given up does not hide later commands from a recovery", () =>
  simulateLife(132, [
    "share a directory",
    "start a drill",
    "omit archives",
    "roll back machines",
    "lose two disks",
  ]));

test("an end that a fast clock has dated does not hide a migration", () =>
  simulateLife(394, ["turn a clock", "migrate"]));

test("an end that a fast clock has dated does not hide the commands of an outage", () =>
  simulateLife(371, [
    "restore a point",
    "lose two disks",
    "overload",
    "revert",
    "roll back volumes",
    "turn a clock",
    "omit archives",
  ]));

test("a discarded command in an unlisted segment does not make a later time ambiguous", () =>
  simulateLife(940_700));

const COMBINATIONS: readonly (readonly [string, readonly Action[]])[] = [
  ["a clock jump neither prunes nor prolongs a base", ["migrate", "turn a clock", "age"]],
  ["a restore follows one history, and repairs a copy", ["add a machine", "restore a point"]],
  ["another cluster's archive is refused", ["share a directory", "start a drill"]],
  ["a marked drill leaves no trace", ["start a marked drill", "lose all disks"]],
  ["a recovery uses the freshest copy", ["lose two disks", "lose all disks"]],
  ["reverts keep the books right", ["revert transfers", "restore a point", "revert transfers"]],
  ["no caller stops the others", ["run a bulk job", "query slowly", "overload"]],
  ["a retired machine and a copy are complete", ["retire", "copy a live archive"]],
];

test.each(COMBINATIONS)("%s", async (_, actions) => {
  for (const seed of [1, ...nightlyOnly(2, 3, 4)]) await simulateLife(seed, actions);
});
