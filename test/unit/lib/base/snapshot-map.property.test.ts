import { setImmediate as turn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { FrozenEntries } from "../../../../src/lib/base/collections/frozen-views.ts";
import { SnapshotMap } from "../../../../src/lib/base/collections/snapshot-map.ts";
import { property } from "../../../support/property.ts";

/** Consecutive keys: a few that often collide, or enough to fill and empty whole pages. */
const keys = fc
  .oneof(
    { weight: 4, arbitrary: fc.tuple(fc.nat({ max: 20 }), fc.constant(1)) },
    { weight: 1, arbitrary: fc.tuple(fc.nat({ max: 400 }), fc.nat({ max: 300 })) },
  )
  .map(([from, length]) => Array.from({ length }, (_, at) => from + at));
/** Selects a view by counting back from the newest one. */
const back = fc.nat({ max: 2 });
const count = fc.oneof(fc.nat({ max: 6 }), fc.nat({ max: 200 }));
const anyStep = fc.oneof(
  { weight: 6, arbitrary: fc.record({ type: fc.constant("set" as const), keys, value: fc.nat() }) },
  { weight: 4, arbitrary: fc.record({ type: fc.constant("delete" as const), keys }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("clear" as const) }) },
  { weight: 3, arbitrary: fc.record({ type: fc.constant("read" as const), count, back }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("freeze" as const) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("iterate" as const) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("release" as const), back }) },
);

/** An iterator over a view or over the live map, and the iterator of a `Map` that it must match. */
interface Reading {
  readonly actual: Iterator<[number, number]>;
  readonly expected: Iterator<[number, number]>;
  readonly view?: FrozenEntries<number, number>;
  isDone?: boolean;
}

function read(reading: Reading, count: number): void {
  const take = (entries: Iterator<[number, number]>): readonly [number, number][] => {
    const taken: [number, number][] = [];
    while (taken.length < count) {
      const next = entries.next();
      if (next.done === true) break;
      taken.push(next.value);
    }
    return taken;
  };
  const expected = take(reading.expected);
  expect(take(reading.actual)).toEqual(expected);
  if (expected.length < count) reading.isDone = true;
}

property(
  "a snapshot map has the entries and the order of a Map, and a view has those of a copy of that Map",
  fc.property(fc.array(anyStep, { maxLength: 200, size: "max" }), (steps) => {
    const map = new SnapshotMap<number, number>();
    const model = new Map<number, number>();
    const readings: Reading[] = [];
    for (const step of steps) {
      if (step.type === "set") {
        for (const key of step.keys) for (const each of [map, model]) each.set(key, step.value);
      } else if (step.type === "delete") {
        const deleteFrom = (each: typeof map | typeof model) =>
          step.keys.map((key) => each.delete(key));
        expect(deleteFrom(map)).toEqual(deleteFrom(model));
      } else if (step.type === "clear") {
        map.clear();
        model.clear();
      } else if (step.type === "read") {
        const reading = readings.at(-1 - step.back);
        if (reading !== undefined) read(reading, step.count);
      } else if (step.type === "release") {
        const [reading] = readings.splice(-1 - step.back, 1);
        if (reading?.view === undefined || reading.isDone === true) continue;
        reading.view.release();
        expect(() => reading.actual.next()).toThrow("TSO_CLOSED");
      } else if (step.type === "iterate") {
        readings.push({ actual: map.entries(), expected: model.entries() });
      } else {
        const view = map.freeze();
        readings.push({ view, actual: view[Symbol.iterator](), expected: [...model].values() });
      }
      expect(map.size).toBe(model.size);
    }
    expect([...map]).toEqual([...model]);
    expect([...map.keys()]).toEqual([...model.keys()]);
    expect([...map.values()]).toEqual([...model.values()]);
    for (const reading of readings) read(reading, Number.POSITIVE_INFINITY);
  }),
);

test("a large map that is restored from a view keeps its order despite concurrent deletions", () => {
  const jobs = Array.from({ length: 30_011 }, (_, at) => `job-${at}`);
  const map = new SnapshotMap<string, number>();
  for (const job of jobs) map.set(job, 0);
  const view = map.freeze();
  // The number of jobs is prime, so this stride visits them in a scattered order.
  for (let step = 0; step < 25_000; step++) {
    const job = `job-${(step * 7_919) % jobs.length}`;
    map.delete(job);
    if (step % 2 === 0) map.set(job, 1);
  }
  const restored = new SnapshotMap<string, number>();
  for (const [job, value] of view) restored.set(job, value);
  expect([...restored].join()).toBe(jobs.map((job) => [job, 0]).join());
});

test("a frozen view can be read only once", () => {
  const view = new SnapshotMap<string, number>().set("a", 1).freeze();
  expect([...view]).toEqual([["a", 1]]);
  expect(() => [...view]).toThrow("a frozen map is read once");
});

test("a deleted value is garbage-collected while its neighbours remain", async () => {
  const map = new SnapshotMap<string, object>().set("stays", {}).set("goes", {});
  const value = new WeakRef(map.get("goes") ?? {});
  map.delete("goes");
  // A WeakRef keeps its target alive until the current turn ends.
  await turn();
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  expect(value.deref()).toBeUndefined();
  expect([...map.keys()]).toEqual(["stays"]);
});
