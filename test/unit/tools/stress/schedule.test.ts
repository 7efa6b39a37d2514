/** The faults of `npm run stress`. */
import { expect, test } from "vitest";
import {
  drawSchedule,
  FAILURES,
  leavesMajority,
  QUIET_MS,
  readSchedule,
} from "../../../../scripts/campaigns/stress/schedule.ts";
import { formatFailures, parseFailures } from "../../../../src/testing/failpoints/schedule.ts";

const SCENARIOS = [
  ...["burst", "kills", "pauses", "partitions", "connections", "restarts"],
  ...["slow-disk", "full-disk", "clock-jumps", "failpoints", "new-members", "random"],
];

test("every scenario has faults, which can be saved and read again", () => {
  for (const scenario of SCENARIOS) {
    for (let seed = 0; seed < 50; seed++) {
      const schedule = drawSchedule(scenario, seed, 300);
      expect(schedule.faults.length).toBeGreaterThan(10);
      expect(readSchedule(JSON.stringify(schedule))).toEqual(schedule);
      expect(drawSchedule(scenario, seed, 300)).toEqual(schedule);
    }
  }
  expect(drawSchedule("steady", 1, 300).faults).toEqual([]);
});

test("the cluster is left alone after each fault, also after the last one", () => {
  const { faults } = drawSchedule("random", 7, 600);
  for (const [index, { atMs, forMs }] of faults.entries()) {
    const next = faults[index + 1]?.atMs ?? 600_000;
    expect(next - atMs - forMs).toBeGreaterThanOrEqual(QUIET_MS);
  }
});

test("a scenario that does not exist is refused with the names of those that do", () => {
  expect(() => drawSchedule("old-members", 1, 60)).toThrow(
    `scenario old-members is none of steady, ${SCENARIOS.join(", ")}`,
  );
});

test.each([
  ["null", "the schedule is no object"],
  ['{"seed":1,"seconds":60}', "faults is no list"],
  ['{"seed":-1,"seconds":60,"faults":[]}', "seed is -1, no whole number from 0"],
  [withFaults({ atMs: 0, forMs: 1, blows: [] }), "fault 1: blows is no list, or empty"],
  [withFaults({ atMs: 0, forMs: 1, blows: ["kill node 4"] }), 'fault 1: "kill node 4" is neither'],
  [
    withFaults({ atMs: 0, forMs: 1, blows: ["kill leader", "pause node 2"] }),
    "fault 1: only one of kill leader, pause node 2 can happen at a time",
  ],
  [
    withFaults({ atMs: 0, forMs: 1, blows: ["replace a member", "kill leader"] }),
    '"replace a member" and "kill leader" need different clusters',
  ],
  [
    withFaults(
      { atMs: 0, forMs: 1_000, blows: ["rush"] },
      { atMs: 8_999, forMs: 1_000, blows: ["rush"] },
    ),
    "fault 2 begins less than 8000 ms after the end of the one before",
  ],
])("the saved schedule %s is refused", (text, message) => {
  expect(() => readSchedule(text)).toThrow(message);
});

test.each(Object.entries(FAILURES))("%s a node: %s can be armed", (_, failures) => {
  expect(formatFailures(parseFailures(failures))).toBe(failures);
});

test("clients are served during faults of a single node, if they reach the others", () => {
  const leaves = (...blows: Parameters<typeof leavesMajority>[0]["blows"]): boolean =>
    leavesMajority({ atMs: 0, forMs: 1, blows });
  expect(leaves("kill leader", "rush")).toBe(true);
  expect(leaves("kill leader", "isolate leader")).toBe(true);
  expect(leaves("kill leader", "isolate follower")).toBe(false);
  expect(leaves("hold clients of leader")).toBe(false);
});

function withFaults(...faults: readonly object[]): string {
  return JSON.stringify({ seed: 1, seconds: 60, faults });
}
