/** What `npm run bench -- table --write` does to the benchmark page. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { drawChart } from "../../../bench/support/table/chart.ts";
import { drawLatencyChart } from "../../../bench/support/table/latency-chart.ts";
import type { Line } from "../../../bench/support/table/results.ts";
import { COMPARISONS } from "../../../bench/support/table/rows.ts";
import { readTable, SECTIONS, writeSections } from "../../../bench/support/table/sections.ts";

const read = (path: string): string =>
  readFileSync(new URL(`../../../docs/${path}`, import.meta.url), "utf8");
const PAGE = read("reference/benchmarks.md");
const ROWS = COMPARISONS.find(({ name }) => name === "etcd")?.rows ?? [];

function createRun(rows: typeof ROWS, { seconds = 2, warmUp = 20_000 } = {}): Line[] {
  return [
    { line: "machine", date: "2030-01-02", rounds: 3, seconds, warmUp },
    ...rows.flatMap(({ name: bench, other, ours }) => [
      { line: "median", bench, side: other, rpcPerSecond: 1_000 },
      { line: "median", bench, side: ours, numbersPerSecond: 2_000 },
      { line: "median", bench, side: "floor", rpcPerSecond: 4_000 },
      { line: "ratio", bench, perSecond: 2, lowest: 1.5, highest: 2.5 },
    ]),
  ];
}

test("the charts show the figures of the page", () => {
  expect(read("images/benchmarks.svg")).toBe(drawChart(PAGE));
  expect(read("images/latency.svg")).toBe(drawLatencyChart(PAGE));
});

/** A run may skip Rust tsoracle, whose sections are then empty instead of showing an older run. */
const SHOWN = SECTIONS.filter(
  ({ name }) => !name.startsWith("rust-") || readTable(PAGE, name).body.length > 0,
);

test.each(SHOWN)("the table $name has the columns and rows that are measured", (section) => {
  const { name } = section;
  const empty = `<!-- ${name}:start -->\n${section.format([])}\n<!-- ${name}:end -->`;
  const outline = (page: string) => {
    const { head, body } = readTable(page, name);
    return [head, body.map(([label]) => label)];
  };
  expect(outline(PAGE)).toEqual(outline(empty));
});

test("a run replaces only the tables that it measured, with their conditions", () => {
  const { page } = writeSections(PAGE, SECTIONS, createRun(ROWS));
  const section = /<!-- etcd:start -->.*<!-- etcd:end -->/s;
  expect(page.replace(section, "")).toBe(PAGE.replace(section, ""));
  expect(section.exec(page)?.[0]).toMatch(/\| 1,000 \| 2,000 \| \*\*2\.0\*\*.*2030-01-02/s);
});

test.each([
  ["a missing row", createRun(ROWS.slice(1))],
  ["short rounds", createRun(ROWS, { seconds: 1 })],
  ["a reduced warm-up", createRun(ROWS, { warmUp: 100 })],
  ["mixed conditions", [...createRun(ROWS), ...createRun(ROWS.slice(1), { seconds: 3 })]],
])("results with %s are not published", (_, lines) => {
  expect(writeSections(PAGE, SECTIONS, lines).page).toBe(PAGE);
});
