/**
 * The generated sections of the benchmark page. Each has one table and the conditions under which
 * it was measured, between `<!-- NAME:start -->` and `<!-- NAME:end -->`.
 */
import { ROUND_SECONDS } from "../rounds.ts";
import { WARM_UP_CALLS } from "../warm-up.ts";
import { formatFailoverTable } from "./failover-results.ts";
import { countFaults, FAILOVER_ROWS } from "./failover-rows.ts";
import { formatLatencyTable, formatSnapshotTable } from "./latency-results.ts";
import { LATENCY_LENGTH, LATENCY_ROWS, SNAPSHOT_ROW } from "./latency-rows.ts";
import { formatComparison, type Line } from "./results.ts";
import { COMPARISONS } from "./rows.ts";

export interface Section {
  readonly name: string;
  /** The names of the rows that it needs. */
  readonly rows: readonly string[];
  /** Whether it runs an application, to which `--node-flag` applies. */
  readonly hasApplication: boolean;
  format(lines: readonly Line[]): string;
  describeRounds(run: Run): string;
}

/** The `machine` line, with which the output of a run begins. */
interface Run {
  readonly date: string;
  readonly build: string;
  readonly node: string;
  readonly cores: number;
  readonly cpu: string;
  readonly rounds: number;
  readonly seconds: number;
  readonly warmUp: number;
  readonly nodeFlags: readonly string[];
}

export interface Table {
  readonly head: readonly string[];
  readonly body: readonly (readonly string[])[];
}

export const SECTIONS: readonly Section[] = [
  ...COMPARISONS.map(
    (comparison): Section => ({
      name: comparison.name,
      rows: comparison.rows.map(({ name }) => name),
      hasApplication: comparison.rows.some(({ ours }) => /^(app|archived)\//.test(ours)),
      format: (lines) => formatComparison(comparison, lines),
      describeRounds: ({ rounds, seconds }) => `${rounds} rounds of ${seconds} s`,
    }),
  ),
  ...(["invoice", "put"] as const).map(
    (call): Section => ({
      name: `latency-${call}`,
      rows: LATENCY_ROWS.filter((row) => row.call === call).map(({ name }) => name),
      hasApplication: true,
      format: (lines) => formatLatencyTable(lines, call),
      describeRounds: ({ rounds, seconds }) => `${rounds} rounds of ${LATENCY_LENGTH * seconds} s`,
    }),
  ),
  {
    name: SNAPSHOT_ROW.name,
    rows: [SNAPSHOT_ROW.name],
    hasApplication: true,
    format: formatSnapshotTable,
    describeRounds: ({ seconds }) => `one snapshot, ${LATENCY_LENGTH * seconds} s before and after`,
  },
  {
    name: "failover",
    rows: FAILOVER_ROWS.map(({ name }) => name),
    hasApplication: true,
    format: formatFailoverTable,
    describeRounds: ({ rounds }) => `${countFaults(rounds)} faults per cell`,
  },
];

/** Replaces each section whose rows were all measured under the same, publishable conditions. */
export function writeSections(
  original: string,
  sections: readonly Section[],
  lines: readonly Line[],
): { readonly page: string; readonly kept: readonly { name: string; reason: string }[] } {
  let page = original;
  const kept = [];
  for (const section of sections) {
    const { name, rows } = section;
    const runs = rows.flatMap((row) => findRun(lines, row) ?? []);
    const [conditions, ...others] = new Set(runs.map((run) => formatConditions(section, run)));
    if (runs.length < rows.length) {
      kept.push({ name, reason: "some of its rows were not measured" });
    } else if (!runs.every(isPublishable)) {
      kept.push({ name, reason: "its rounds or its warm-up were shorter than the defaults" });
    } else if (others.length > 0) {
      kept.push({ name, reason: "its rows were measured under different conditions" });
    } else {
      const { from, before } = locate(page, name);
      const content = `\n\n${section.format(lines)}\n\n${conditions}\n\n`;
      page = page.slice(0, from) + content + page.slice(before);
    }
  }
  return { page, kept };
}

export function readTable(page: string, name: string): Table {
  const { from, before } = locate(page, name);
  const [head = [], , ...body] = page
    .slice(from, before)
    .split("\n")
    .filter((line) => line.startsWith("|"))
    .map((line) => line.split("|").slice(1, -1))
    .map((cells) => cells.map((cell) => cell.trim()));
  return { head, body };
}

/** Returns the last run that measured the row, if there is one. */
export function findRun(lines: readonly Line[], row: string): Run | undefined {
  const end = lines.findLastIndex(({ line, bench }) => line === "ratio" && bench === row);
  return lines.slice(0, end + 1).findLast(({ line }) => line === "machine") as Run | undefined;
}

export function isPublishable({ seconds, warmUp }: Pick<Run, "seconds" | "warmUp">): boolean {
  return seconds >= ROUND_SECONDS && warmUp >= WARM_UP_CALLS;
}

function formatConditions(section: Section, run: Run): string {
  const { date, build, node, cores, cpu, warmUp, nodeFlags = [] } = run;
  const hasFlags = section.hasApplication && nodeFlags.length > 0;
  const flags = hasFlags ? `\nThe application ran with \`node ${nodeFlags.join(" ")}\`.` : "";
  return (
    `Measured on ${date} with ${build} and Node ${node},\non ${cores} cores (${cpu}):\n` +
    `${section.describeRounds(run)}, with \`--warm-up ${warmUp}\`.${flags}`
  );
}

function locate(page: string, name: string): { readonly from: number; readonly before: number } {
  const start = `<!-- ${name}:start -->`;
  const end = `<!-- ${name}:end -->`;
  if (!page.includes(start) || !page.includes(end)) {
    throw new Error(`the benchmark page lacks the markers ${start} and ${end}`);
  }
  return { from: page.indexOf(start) + start.length, before: page.indexOf(end) };
}
