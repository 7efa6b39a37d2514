/**
 * The generated sections of the benchmark page. Each is one table, between `<!-- NAME:start -->`
 * and `<!-- NAME:end -->`. The table `conditions` states how all the others were measured.
 */
import { slug } from "github-slugger";
import { ROUND_SECONDS } from "../rounds.ts";
import { WARM_UP_CALLS } from "../warm-up.ts";
import { formatFailoverTable, formatHandoverTable } from "./failover-results.ts";
import { FAILOVER_ROWS, HANDOVER_ROW } from "./failover-rows.ts";
import { formatLatencyTable, formatSnapshotTable } from "./latency-results.ts";
import { LATENCY_ROWS, SNAPSHOT_ROW } from "./latency-rows.ts";
import { listPeers, type Versions } from "./peers.ts";
import { formatComparison, formatRows, type Line } from "./results.ts";
import { COMPARISONS } from "./rows.ts";
import { formatScaleTable, SCALE_ROWS } from "./scale-rows.ts";

export interface Section {
  readonly name: string;
  /** The names of the rows that it needs. */
  readonly rows: readonly string[];
  format(lines: readonly Line[]): string;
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
  readonly peers?: Versions;
}

/** How a table was measured. */
interface Conditions {
  /** The date, build, machine and options, which tables can share. */
  readonly run: string;
  /** The other systems in the table with their versions, or an empty string if there are none. */
  readonly peers: string;
}

export interface Table {
  readonly head: readonly string[];
  readonly body: readonly (readonly string[])[];
}

const CONDITIONS = "conditions";

export const SECTIONS: readonly Section[] = [
  ...COMPARISONS.map(
    (comparison): Section => ({
      name: comparison.name,
      rows: comparison.rows.map(({ name }) => name),
      format: (lines) => formatComparison(comparison, lines),
    }),
  ),
  ...(["invoice", "put"] as const).map(
    (call): Section => ({
      name: `latency-${call}`,
      rows: LATENCY_ROWS.filter((row) => row.call === call).map(({ name }) => name),
      format: (lines) => formatLatencyTable(lines, call),
    }),
  ),
  {
    name: SNAPSHOT_ROW.name,
    rows: [SNAPSHOT_ROW.name],
    format: formatSnapshotTable,
  },
  {
    name: "failover",
    rows: FAILOVER_ROWS.map(({ name }) => name),
    format: formatFailoverTable,
  },
  {
    name: HANDOVER_ROW.name,
    rows: [HANDOVER_ROW.name],
    format: formatHandoverTable,
  },
  {
    name: "scale",
    rows: SCALE_ROWS.map(({ name }) => name),
    format: formatScaleTable,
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
  const conditions = readConditions(page);
  for (const section of sections) {
    const { name, rows } = section;
    const runs = rows.flatMap((row) => findRun(lines, row) ?? []);
    const [first, ...others] = new Set(runs.map(formatConditions));
    const peers = formatPeers(rows, lines);
    if (first === undefined || runs.length < rows.length) {
      kept.push({ name, reason: "some of its rows were not measured" });
    } else if (!runs.every(isPublishable)) {
      kept.push({ name, reason: "its rounds or its warm-up were shorter than the defaults" });
    } else if (others.length > 0) {
      kept.push({ name, reason: "its rows were measured under different conditions" });
    } else if (peers === undefined) {
      kept.push({ name, reason: "its rows do not record one version of each other system" });
    } else {
      page = writeTable(page, name, section.format(lines));
      conditions.set(name, { run: first, peers });
    }
  }
  return { page: writeConditions(page, conditions), kept };
}

/** Returns the conditions that the page states, by the name of the section. */
export function readConditions(page: string): Map<string, Conditions> {
  const conditions = new Map<string, Conditions>();
  for (const [run = "", links = ""] of readTable(page, CONDITIONS).body) {
    for (const { name } of SECTIONS) {
      const [, after] = links.split(formatLink(page, name));
      if (after === undefined) continue;
      conditions.set(name, { run, peers: /^ \((.+?)\)/.exec(after)?.[1] ?? "" });
    }
  }
  return conditions;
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

function formatConditions(run: Run): string {
  const { date, build, node, cores, cpu, rounds, seconds, warmUp, nodeFlags = [] } = run;
  const options = [
    `--rounds ${rounds} --seconds ${seconds} --warm-up ${warmUp}`,
    ...nodeFlags.map((flag) => `--node-flag=${flag}`),
  ].join(" ");
  return `${date}, ${build}, Node ${node}, ${cores} cores (${cpu}), \`${options}\``;
}

/** Returns undefined if a row's run lacks the version of a peer, or if two rows disagree on it. */
function formatPeers(rows: readonly string[], lines: readonly Line[]): string | undefined {
  const versions = new Map<string, string>();
  for (const row of rows) {
    for (const peer of listPeers(row)) {
      const version = findRun(lines, row)?.peers?.[peer];
      if (version === undefined || version !== (versions.get(peer) ?? version)) return undefined;
      versions.set(peer, version);
    }
  }
  return [...versions].map(([peer, version]) => `${peer} ${version}`).join(", ");
}

/** Sections with the same conditions share a row, in the order of the page. */
function writeConditions(page: string, conditions: ReadonlyMap<string, Conditions>): string {
  const sorted = [...conditions].sort(
    ([one], [other]) => locate(page, one).from - locate(page, other).from,
  );
  const groups = new Map<string, readonly string[]>();
  for (const [name, { run, peers }] of sorted) {
    const link = formatLink(page, name);
    groups.set(run, [...(groups.get(run) ?? []), peers === "" ? link : `${link} (${peers})`]);
  }
  const body = [...groups].map(([text, links]) => [text, links.join(", ")]);
  return writeTable(page, CONDITIONS, formatRows(["Conditions", "Tables"], body, 2));
}

/** The link identifies the section in the conditions, so each section needs a separate heading. */
function formatLink(page: string, name: string): string {
  const above = page.slice(0, locate(page, name).from);
  const heading = above.match(/(?<=^#+ ).+/gm)?.at(-1) ?? "";
  return `[${heading}](#${slug(heading)})`;
}

export function writeTable(page: string, name: string, table: string): string {
  const { from, before } = locate(page, name);
  return `${page.slice(0, from)}\n\n${table}\n\n${page.slice(before)}`;
}

function locate(page: string, name: string): { readonly from: number; readonly before: number } {
  const start = `<!-- ${name}:start -->`;
  const end = `<!-- ${name}:end -->`;
  if (!page.includes(start) || !page.includes(end)) {
    throw new Error(`the page lacks the markers ${start} and ${end}`);
  }
  return { from: page.indexOf(start) + start.length, before: page.indexOf(end) };
}
