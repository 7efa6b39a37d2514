/** Renders the report of a run as a self-contained HTML page. Pure. */

import { inspect } from "node:util";
import { counted } from "../../../src/lib/platform/format.ts";
import { chart, clock, escaped } from "./chart.ts";
import type { Happened, StressResult } from "./run.ts";

export interface Report extends StressResult {
  /** The command that repeats the same faults. */
  readonly command: string;
  /** The date, commit and machine of the run. */
  readonly about: string;
}

/** The maximum number of violations to show. Further violations tend to be similar. */
const SHOWN_VIOLATIONS = 20;

const STYLE = `
:root { color-scheme: light dark; --text: #1c2430; --quiet: #667085; --rule: #e3e6eb; --page: #fff;
  --fault: #f3b23e; --calls: #1b6ca8; --worst: #b9a7d6; --p99: #7a5195; --median: #1b6ca8;
  --bad: #c4292f; --good: #1f7a4d; }
@media (prefers-color-scheme: dark) { :root { --text: #e6e9ee; --quiet: #98a2b3; --rule: #313844;
  --page: #14181f; --calls: #5aa9e6; --worst: #6d5c8c; --p99: #b794e0; --median: #5aa9e6;
  --bad: #ff7b72; --good: #56c78d; } }
body { margin: 2rem auto; max-width: 1040px; padding: 0 1rem; color: var(--text);
  background: var(--page); font: 15px/1.5 system-ui, sans-serif; }
h1 { font-size: 1.4rem; margin: 0; } h2 { font-size: 1.1rem; margin: 2rem 0 .5rem; }
.good { color: var(--good); } .bad { color: var(--bad); }
.about { color: var(--quiet); margin: .25rem 0 1.5rem; }
code, pre { font: 13px/1.5 ui-monospace, monospace; } pre { overflow-x: auto; }
table { border-collapse: collapse; width: 100%; font-variant-numeric: tabular-nums; }
th, td { text-align: right; padding: .25rem .75rem; border-bottom: 1px solid var(--rule); }
th { font-weight: 600; color: var(--quiet); vertical-align: bottom; }
th:nth-child(3), td:nth-child(3) { text-align: left; width: 45%; }
svg { width: 100%; height: auto; font-size: 12px; fill: var(--quiet); }
.fault { fill: var(--fault); opacity: .28; } .number, .time { text-anchor: middle; }
.value { text-anchor: end; } .label { fill: var(--text); font-weight: 600; }
.grid { stroke: var(--rule); } .line { fill: none; stroke-width: 1.4; }
.line.calls { stroke: var(--calls); } .line.failed { stroke: var(--bad); }
.line.worst { stroke: var(--worst); } .line.p99 { stroke: var(--p99); }
.line.median { stroke: var(--median); }
tspan.worst { fill: var(--worst); } tspan.p99 { fill: var(--p99); }
tspan.median { fill: var(--median); }`;

export function reportPage(report: Report): string {
  const { command, about, seconds, violations, figures } = report;
  const [start, ...faults] = report.faults;
  const calls = seconds.reduce((sum, second) => sum + second.calls, 0).toLocaleString("en");
  const verdict =
    violations.length === 0
      ? '<span class="good">no violation</span>'
      : `<span class="bad">${counted(violations.length, "violation")}</span>`;
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>tsoracle under stress</title>
<style>${STYLE}</style>
<h1>${counted(faults.length, "fault")} in ${clock(seconds.length)}, ${calls} calls answered: ${verdict}</h1>
<p class="about">${escaped(about)}<br>Again: <code>${escaped(command)}</code></p>
${violationList(violations)}
${chart(seconds, faults)}
<h2>Faults</h2>
<table>
<tr><th>#<th>at<th>fault<th>lasted<th>longest time without an answer<th>processes waited for a processor then<th>calls failed after its end for
${[...(start === undefined ? [] : [faultRow(start, 0)]), ...faults.map((fault, index) => faultRow(fault, index + 1))].join("\n")}
</table>
<h2>Calls</h2>
<pre>${escaped(figures)}</pre>
</html>
`;
}

function faultRow(fault: Happened, number: number): string {
  const { name, fromS, toS, interruptedMs, starvedMs, recoveredMs, violations } = fault;
  const cells = [
    number === 0 ? "" : String(number),
    clock(fromS),
    escaped(name),
    `${(toS - fromS).toFixed(1)} s`,
    ...[interruptedMs, starvedMs, recoveredMs].map(
      (ms) => `${Math.round(ms).toLocaleString("en")} ms`,
    ),
  ];
  const mark = violations.length > 0 ? ' class="bad"' : "";
  return `<tr${mark}>${cells.map((cell) => `<td>${cell}`).join("")}`;
}

function violationList(violations: readonly unknown[]): string {
  if (violations.length === 0) return "";
  const shown = violations
    .slice(0, SHOWN_VIOLATIONS)
    .map((violation) => escaped(inspect(violation, { depth: 6 })));
  const title =
    violations.length > shown.length ? `The first ${shown.length} violations` : "Violations";
  return `<h2 class="bad">${title}</h2>\n<pre>${shown.join("\n\n")}</pre>`;
}
