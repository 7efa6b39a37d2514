/** Concurrent reads share a barrier, but only one that began after they did. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { Reads } from "../../../src/app/calls/reads.ts";
import { realTimers } from "../../../src/lib/platform/timers.ts";

function start() {
  const barriers: (() => void)[] = [];
  const timeouts = new Set<() => void>();
  const barrier = () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    barriers.push(resolve);
    return promise;
  };
  const after = (_: number, run: () => void) => {
    timeouts.add(run);
    return () => void timeouts.delete(run);
  };
  const reads = new Reads({ barrier }, { ...realTimers, after }, () => false);
  const evaluated: string[] = [];
  const read = (name: string, signal?: AbortSignal) =>
    reads.until(
      () => evaluated.push(name),
      () => true,
      { deadlineMs: 1_000, signal },
    );
  return { barriers, timeouts, evaluated, read };
}

test("a read that begins after a barrier waits for the next one", async () => {
  const { barriers, timeouts, evaluated, read } = start();
  const early = [read("a"), read("b")];
  await nextTurn();
  const late = read("c");
  await nextTurn();
  expect(barriers).toHaveLength(2);
  barriers[0]?.();
  await Promise.all(early);
  expect(evaluated).toEqual(["a", "b"]);
  barriers[1]?.();
  await late;
  expect(timeouts.size).toBe(0);
});

test("a read that is aborted immediately leaves the deadline of its group running", async () => {
  const { timeouts, read } = start();
  const controller = new AbortController();
  const aborted = read("a", controller.signal).catch((reason) => reason);
  controller.abort("no longer needed");
  const other = read("b").catch((error) => error.code);
  await nextTurn();
  for (const expire of timeouts) expire();
  expect(await Promise.all([aborted, other])).toEqual(["no longer needed", "TSO_NO_LEADER"]);
});
