import { expect, test } from "vitest";
import { realTimers } from "../../../src/lib/platform/timers.ts";
import { TimeSlice } from "../../../src/server/shared/time-slice.ts";

test.each([
  ["stands still", 0, 2],
  ["advances by a fourth of a slice", 0.013, 16],
  ["advances by more than a slice", 1, 64],
])("long work yields by the server's clock, which %s in each step", async (_, stepMs, expected) => {
  let nowMs = 0;
  let yields = 0;
  const soon = (run: () => void) => {
    yields += 1;
    run();
  };
  const { pause } = new TimeSlice({ ...realTimers, now: () => nowMs, soon });
  for (let step = 0; step < 64; step++) {
    nowMs += stepMs;
    await pause();
  }
  expect(yields).toBe(expected);
});
