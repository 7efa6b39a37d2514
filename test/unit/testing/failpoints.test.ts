import { describe, expect, test } from "vitest";
import type { FailpointName } from "../../../src/lib/base/failpoint-sites.ts";
import { failpoint, failpointsArmed, isDropped } from "../../../src/lib/base/failpoints.ts";
import { armFailures } from "../../../src/testing/failpoints/arm.ts";
import {
  FailurePlan,
  formatFailures,
  parseFailures,
  type ScheduledFailure,
} from "../../../src/testing/failpoints/schedule.ts";

describe("a schedule", () => {
  test("is parsed from text, and written as the same text", () => {
    const text =
      "journal/after-write=kill@3,log/before-write=error:ENOSPC,client/before-send=drop@5%,server/before-confirm=delay:200ms";
    const failures: ScheduledFailure[] = [
      { site: "journal/after-write", action: "kill", nth: 3 },
      { site: "log/before-write", action: "error", code: "ENOSPC" },
      { site: "client/before-send", action: "drop", chance: 0.05 },
      { site: "server/before-confirm", action: "delay", ms: 200 },
    ];
    expect(parseFailures(text)).toEqual(failures);
    expect(formatFailures(failures)).toBe(text);
    expect(parseFailures(`\n ${text.replaceAll(",", " ;\r\n\t")} \n`)).toEqual(failures);
    expect(parseFailures("log/before-write=delay:2s")).toEqual([
      { site: "log/before-write", action: "delay", ms: 2_000 },
    ]);
  });

  test.each([
    ["", /is empty/],
    ["journal/after-write", /"journal\/after-write" is not SITE=ACTION/],
    [
      "journal/after-wirte=kill",
      /no failpoint "journal\/after-wirte": docs\/reference\/failpoints\.md/,
    ],
    ["toString=kill", /"toString=kill" is not SITE=ACTION/],
    [
      "journal/after-write=explode",
      /"explode" is not supported at journal\/after-write; use one of: kill, throw, error, stall, delay$/,
    ],
    [
      "server/serving=stall",
      /"stall" is not supported at server\/serving; use one of: kill, delay$/,
    ],
    ["journal/after-write=kill:3", /kill takes no argument/],
    ["journal/after-write=error:5", /"5" is not a system error/],
    ["journal/after-write=delay:200", /200 is not a duration such as 200ms/],
    ["journal/after-write=delay:0ms", /the delay .* is 0 ms, but must be 1 to 600000 ms/],
    ["journal/after-write=delay:601s", /the delay .* is 601000 ms, but must be 1 to 600000 ms/],
    ["journal/after-write=kill@0", /"@0" .* must be a positive integer/],
    ["journal/after-write=kill@1.5", /"@1.5" .* must be a positive integer/],
    ["journal/after-write=kill@1.2.3", /"journal\/after-write=kill@1.2.3" is not SITE=ACTION/],
    ["journal/after-write=kill@0%", /"@0%" .* above 0%/],
    ["journal/after-write=kill@101%", /"@101%" .* at most 100%/],
  ])("%j is refused with the reason", (text, reason) => {
    expect(() => parseFailures(text)).toThrow(
      expect.objectContaining({
        code: "TSO_INVALID_ARGUMENT",
        message: expect.stringMatching(reason),
      }),
    );
  });

  test("decides by count, or by a seeded chance", () => {
    const plan = new FailurePlan([{ site: "log/before-write", action: "stall", nth: 3 }]);
    expect([1, 2, 3, 4].map(() => plan.reach("log/before-write")?.action)).toEqual([
      undefined,
      undefined,
      "stall",
      undefined,
    ]);
    expect([plan.reached.get("log/before-write"), plan.happened.get("log/before-write")]).toEqual([
      4, 1,
    ]);

    const draw = (seed: number): string => {
      const random = new FailurePlan(
        [{ site: "log/before-write", action: "stall", chance: 0.5 }],
        seed,
      );
      return Array.from({ length: 64 }, () =>
        random.reach("log/before-write") === undefined ? "-" : "x",
      ).join("");
    };
    expect(draw(7)).toBe(draw(7));
    expect(draw(7)).not.toBe(draw(8));
    expect(draw(7).replaceAll("-", "").length).toBeGreaterThan(16);
  });
});

describe("armed failures", () => {
  test("throw errors and drop steps until they are disarmed", async () => {
    const happened: string[] = [];
    const armed = armFailures(
      "log/before-write=throw@1, log/before-write=error:ENOSPC@2, client/before-send=drop",
      {
        onFailure: ({ action }) => happened.push(action),
      },
    );
    await expect(failpoint("log/before-write")).rejects.toThrow(
      "planned failure at log/before-write",
    );
    await expect(failpoint("log/before-write")).rejects.toMatchObject({ code: "ENOSPC" });
    expect(failpoint("log/before-write")).toBeUndefined();
    expect(isDropped("client/before-send")).toBe(true);
    expect(happened).toEqual(["throw", "error", "drop"]);
    expect([...armed.reached]).toEqual([
      ["log/before-write", 3],
      ["client/before-send", 1],
    ]);
    armed.disarm();
    expect([failpointsArmed(), isDropped("client/before-send")]).toEqual([false, false]);
  });

  test("stall until they are released, or disarmed", async () => {
    const armed = armFailures("log/before-write=stall, log/after-write=stall");
    const passed: string[] = [];
    const pass = async (site: FailpointName): Promise<void> => {
      await failpoint(site);
      passed.push(site);
    };
    const first = pass("log/before-write");
    await new Promise((resolve) => setImmediate(resolve));
    expect(passed).toEqual([]);
    armed.release();
    await first;
    const second = pass("log/after-write");
    armed.disarm();
    await second;
    expect(passed).toEqual(["log/before-write", "log/after-write"]);
  });

  test("block the whole process if the code cannot wait", () => {
    const armed = armFailures("server/serving=delay:30ms");
    const began = performance.now();
    void failpoint("server/serving");
    expect(performance.now() - began).toBeGreaterThanOrEqual(29);
    armed.disarm();
  });
});
