/** What `npm run bench -- table --write` does to the benchmark page. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { drawChart } from "../../../../bench/support/table/chart.ts";
import { writeHeadlines } from "../../../../bench/support/table/headlines.ts";
import { drawLatencyChart } from "../../../../bench/support/table/latency-chart.ts";
import { LATENCY_ROWS } from "../../../../bench/support/table/latency-rows.ts";
import { listPeers } from "../../../../bench/support/table/peers.ts";
import { type Line, NOT_MEASURED } from "../../../../bench/support/table/results.ts";
import { COMPARISONS } from "../../../../bench/support/table/rows.ts";
import { SCALE_ROWS } from "../../../../bench/support/table/scale-rows.ts";
import {
  readConditions,
  readTable,
  SECTIONS,
  writeSections,
} from "../../../../bench/support/table/sections.ts";

const read = (path: string): string =>
  readFileSync(new URL(`../../../../docs/${path}`, import.meta.url), "utf8");
const PAGE = read("reference/benchmarks.md");
const ROWS = COMPARISONS.find(({ name }) => name === "etcd")?.rows ?? [];

const PEERS: object = {
  etcd: "9.1.0",
  PostgreSQL: "99.2",
  "Rust tsoracle": "9.3.0",
  "grpc-js": "9.4.0",
};

function createRun(
  rows: typeof ROWS,
  { seconds = 2, warmUp = 20_000, peers = PEERS } = {},
): Line[] {
  return [
    { line: "machine", date: "2030-01-02", rounds: 3, seconds, warmUp, peers },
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

test("the README shows the figures of the page", () => {
  const readme = read("../README.md");
  expect(readme).toBe(writeHeadlines(readme, PAGE));
});

test.each(SECTIONS)("the table $name has the columns and rows that are measured", (section) => {
  const { name } = section;
  const empty = `<!-- ${name}:start -->\n${section.format([])}\n<!-- ${name}:end -->`;
  const outline = (page: string) => {
    const { head, body } = readTable(page, name);
    return [head, body.map(([label]) => label)];
  };
  expect(outline(PAGE)).toEqual(outline(empty));
});

test("the page states the conditions of exactly the tables that have figures", () => {
  const measured = SECTIONS.map(({ name }) => name).filter(
    (name) => !readTable(PAGE, name).body.flat().includes(NOT_MEASURED),
  );
  expect([...readConditions(PAGE).keys()].sort()).toEqual(measured.sort());
});

test("a run replaces only the tables that it measured", () => {
  const { page } = writeSections(PAGE, SECTIONS, createRun(ROWS));
  const replaced = /<!-- (etcd|conditions):start -->.*<!-- \1:end -->/gs;
  expect(page.replace(replaced, "")).toBe(PAGE.replace(replaced, ""));
  expect(readTable(page, "etcd").body[0]?.join(" ")).toContain("1,000 2,000 2.0");
});

test("a latency cell has the median and the 99th percentile of its side", () => {
  const lines = LATENCY_ROWS.flatMap(({ name: bench, sides }) => [
    ...sides.map((side, index) => ({
      line: "latency",
      bench,
      side,
      p50Us: 1_000 * (index + 1),
      p99Us: 20_000,
    })),
    { line: "ratio", bench },
  ]);
  const { page } = writeSections(PAGE, SECTIONS, [...createRun([]), ...lines]);
  const cells = [1, 2, 3, 4].map((medianMs) => `${medianMs}\u00a0/\u00a020`);
  expect(readTable(page, "latency-put").body[0]).toEqual(["0 ms", "200", ...cells]);
});

test("the handover row has the wait of each side, and the difference of their medians", () => {
  const bench = "handover";
  const { page } = writeSections(PAGE, SECTIONS, [
    ...createRun([]),
    { line: "failovers", bench, side: "default", medianMs: 60, worstMs: 90 },
    { line: "failovers", bench, side: "reusing", medianMs: 170, worstMs: 1_200 },
    { line: "ratio", bench },
  ]);
  expect(readTable(page, bench).body[0]?.slice(1)).toEqual(["60 (90)", "170 (1,200)", "110"]);
});

test.each(COMPARISONS)(
  "a run of $name changes the conditions of no other table",
  ({ name, rows }) => {
    const { page } = writeSections(PAGE, SECTIONS, createRun(rows));
    expect(Object.fromEntries(readConditions(page))).toEqual({
      ...Object.fromEntries(readConditions(PAGE)),
      [name]: expect.objectContaining({
        run: expect.stringMatching(/2030-01-02.*--rounds 3 --seconds 2/),
      }),
    });
  },
);

test("each table states the version of its own peer, and of no other", () => {
  const rows = COMPARISONS.flatMap((comparison) => comparison.rows);
  const conditions = readConditions(writeSections(PAGE, SECTIONS, createRun(rows)).page);
  const names = ["api", "numbering", "rust-single", "grpc", "reuse"];
  expect(names.map((name) => conditions.get(name)?.peers)).toEqual([
    "etcd 9.1.0",
    "PostgreSQL 99.2",
    "Rust tsoracle 9.3.0",
    "grpc-js 9.4.0",
    "",
  ]);
});

test("a link of the conditions omits the punctuation of its heading", () => {
  const rows = COMPARISONS.find(({ name }) => name === "api")?.rows ?? [];
  const { page } = writeSections(PAGE, SECTIONS, createRun(rows));
  expect(page).toContain("[Leases, claims and HTTP](#leases-claims-and-http) (etcd 9.1.0)");
});

test("the page states a version for every peer of a measured table", () => {
  for (const [name, { peers }] of readConditions(PAGE)) {
    const rows = SECTIONS.find((section) => section.name === name)?.rows ?? [];
    for (const peer of rows.flatMap(listPeers)) {
      expect(peers, name).toMatch(new RegExp(`${peer} \\d`));
    }
  }
});

test("a catch-up or a restore has its size, and its median and range in seconds", () => {
  const times = { commands: 50_000, medianMs: 1_540, lowestMs: 900, highestMs: 12_300 };
  const lines = SCALE_ROWS.map(({ name: bench }) => ({ line: "ratio", bench, ...times }));
  const { page } = writeSections(PAGE, SECTIONS, [...createRun([]), ...lines]);
  expect(readTable(page, "scale").body.at(-2)).toEqual(["Restore", "50,000", "1.5 (0.9–12)"]);
});

test("conditions are stated once, until their last table is replaced", () => {
  const rows = COMPARISONS.flatMap((comparison) => comparison.rows);
  const first = writeSections(PAGE, SECTIONS, createRun(rows, { seconds: 77 })).page;
  expect(first.match(/--seconds 77/g)).toHaveLength(1);
  expect(writeSections(first, SECTIONS, createRun(rows)).page).not.toContain("--seconds 77");
});

test.each([
  ["a missing row", createRun(ROWS.slice(1))],
  ["short rounds", createRun(ROWS, { seconds: 1 })],
  ["a reduced warm-up", createRun(ROWS, { warmUp: 100 })],
  ["no version of the peer", createRun(ROWS, { peers: {} })],
  [
    "two versions of the peer",
    [...createRun(ROWS), ...createRun(ROWS.slice(1), { peers: { etcd: "9.0.0" } })],
  ],
  ["mixed conditions", [...createRun(ROWS), ...createRun(ROWS.slice(1), { seconds: 3 })]],
])("results with %s are not published", (_, lines) => {
  expect(writeSections(PAGE, SECTIONS, lines).page).toBe(PAGE);
});
