/** The report of `npm run stress`. */
import { expect, test } from "vitest";
import { chart } from "../../../../scripts/campaigns/stress/chart.ts";
import type { Second } from "../../../../scripts/campaigns/stress/meter.ts";
import { type Report, reportPage } from "../../../../scripts/campaigns/stress/report.ts";

const SECOND: Second = { calls: 99, failed: 0, medianMs: 1, p99Ms: 2, worstMs: 3 };
const SILENT: Second = { calls: 0, failed: 2, medianMs: 0, p99Ms: 0, worstMs: 0 };

const REPORT: Report = {
  command: "npm run stress -- --seed 7",
  about: "commit 1234567",
  seconds: [SECOND, SECOND, SILENT, SECOND],
  faults: [
    {
      name: "start",
      fromS: 0,
      toS: 0,
      interruptedMs: 10,
      starvedMs: 0,
      recoveredMs: 0,
      violations: [],
    },
    {
      name: "kill leader",
      fromS: 2,
      toS: 3,
      interruptedMs: 1_250,
      starvedMs: 30,
      recoveredMs: 400,
      violations: [],
    },
  ],
  violations: [],
  figures: "getTs: value 297",
};

/** Where the path of a line begins anew, and where each of its steps ends. */
function stepsOf(
  svg: string,
  line: string,
): { starts: readonly number[]; ends: readonly number[] } {
  const path = new RegExp(`class="line ${line}" d="([^"]+)"`).exec(svg)?.[1] ?? "";
  const numbers = (pattern: RegExp): readonly number[] =>
    Array.from(path.matchAll(pattern), ([, x]) => Number(x));
  return { starts: numbers(/M([\d.]+)/g), ends: numbers(/H([\d.]+)/g) };
}

test("a fault is drawn behind the seconds in which it happened", () => {
  const svg = chart(REPORT.seconds, [{ name: "kill leader", fromS: 2, toS: 3 }]);
  const [, x, width] = /class="fault" x="([\d.]+)" width="([\d.]+)"/.exec(svg) ?? [];
  const { ends } = stepsOf(svg, "calls");
  expect(ends).toHaveLength(4);
  expect([Number(x), Number(x) + Number(width)]).toEqual([ends[1], ends[2]]);
});

test("a second without an answer has no latency, which is a gap in the lines", () => {
  const svg = chart(REPORT.seconds, []);
  const { ends } = stepsOf(svg, "calls");
  expect(stepsOf(svg, "median")).toEqual({
    starts: [stepsOf(svg, "calls").starts[0], ends[2]],
    ends: [ends[0], ends[1], ends[3]],
  });
});

test("the page describes the run, and how to reproduce it", () => {
  const page = reportPage(REPORT);
  expect(page).toContain('1 fault in 0:04, 297 calls answered: <span class="good">no violation');
  expect(page).toContain("<code>npm run stress -- --seed 7</code>");
  expect(page).toContain(
    "<tr><td>1<td>0:02<td>kill leader<td>1.0 s<td>1,250 ms<td>30 ms<td>400 ms",
  );
});

test("at most twenty violations are shown, and their text is escaped", () => {
  const violations = Array.from({ length: 21 }, (_, index) => `key <b>${index}</b>`);
  const page = reportPage({ ...REPORT, violations });
  expect(page).toContain('<span class="bad">21 violations</span>');
  expect(page.match(/key &lt;b>/g)).toHaveLength(20);
  expect(page).not.toContain("<b>");
});
