/**
 * Draws a trace as one page of HTML that needs no network and no other file. The page's script is
 * the source text of the classes in this folder, which is why these use nothing from outside.
 */
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import type { TraceEvent } from "../cluster/trace/trace.ts";
import { Geometry } from "./geometry.ts";
import { Layout } from "./layout.ts";
import { type DiagramData, diagramOf } from "./model.ts";
import { Page } from "./page.ts";
import { Painter } from "./painter.ts";
import { Panel } from "./panel.ts";
import { STYLE } from "./style.ts";

/**
 * esbuild, which tsx uses, adds calls of `__name` to classes and functions to keep their names.
 */
const SCRIPT = `"use strict";
const __name = (value) => value;
${Object.entries({ Layout, Geometry, Painter, Panel, Page })
  .map(([name, part]) => `const ${name} = ${String(part)};`)
  .join("\n")}
globalThis.diagram = new Page(window, { Layout, Geometry, Painter, Panel }, JSON.parse(document.getElementById("trace").textContent));`;

export interface DiagramOptions {
  /** Names the run. */
  readonly title: string;
}

/**
 * @param events of one run, in order and without a gap, as a `TraceRecorder` has them
 * @returns the page
 */
export function traceDiagram(events: readonly TraceEvent[], options: DiagramOptions): string {
  warnOfUnknownOptions("traceDiagram", options, { title: true });
  const { title } = options;
  const data = diagramOf(events, title);
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'">
<title>${escaped(title)}</title>
<style>${STYLE}</style>
</head>
<body>
${headerOf(data)}
<main>
<div id="scroll" tabindex="0" role="application" aria-label="Space-time diagram: arrow keys step through the events"><div id="tall"><canvas id="canvas"></canvas></div></div>
<aside id="panel" aria-label="The selected event"></aside>
</main>
<div id="said" class="quiet" role="status"></div>
<script id="trace" type="application/json">${JSON.stringify(data).replaceAll("<", "\\u003c")}</script>
<script>${SCRIPT}</script>
</body>
</html>
`;
}

function headerOf({ title, first, violation, events }: DiagramData): string {
  const failed = violation === undefined ? "" : (events[violation]?.what ?? "");
  const dropped =
    first > 1
      ? `<p><strong>The first ${first - 1} events of this run are not here:</strong> only the last ${events.length} were recorded.</p>`
      : "";
  return `<header>
<h1>${escaped(title)}</h1><button type="button" id="violation" title="Key v">${escaped(failed)}</button>
${dropped}
<div class="bar">
<span><button type="button" id="up" title="Arrow up">&uarr;</button> <button type="button" id="down" title="Arrow down">&darr;</button></span>
<span><button type="button" id="farther" title="Key -">&minus;</button> <button type="button" id="closer" title="Key +">+</button></span>
<button type="button" id="scale" title="Key t: a row for each event, or distances as in time">by order</button>
<label>only with <input id="search" type="search" size="22" placeholder="slot, ballot, words" title="Key /: events that contain all of these words"></label>
<details><summary>events</summary><div class="choice" id="kinds"></div></details>
<details><summary>nodes</summary><div class="choice" id="lanes"></div></details>
<span id="count"></span>
<details><summary>legend</summary><div class="choice wide">${LEGEND}</div></details>
</div>
</header>`;
}

const ROLES = {
  follower: "4px solid",
  candidate: "6px solid",
  leader: "9px solid",
  fenced: "4px dotted",
  paused: "4px dashed",
  down: "1px dotted",
};

/** Roles, marks beside a lane, messages and their ends, keys. */
const LEGEND = [
  ...Object.entries(ROLES).map(
    ([role, look]) =>
      `<p><span class="key" style="border-top: ${look} var(--${role})"></span> ${role}</p>`,
  ),
  `<p><span class="key" style="border-top: 9px solid var(--write)"></span> a write; hollow if it is not on the disk</p>`,
  `<p><b>&#9472;&nbsp;17</b> decided through slot 17</p>`,
  `<p style="color: var(--violation)">&#9670; the violation</p>`,
  `<p><b style="color: var(--phase1)">&rarr;</b> prepare, promise, reject</p>`,
  `<p><b style="color: var(--phase2)">&rarr;</b> sync, accept, accepted, nack, decide</p>`,
  `<p><b style="color: var(--other)">&rarr;</b> all others</p>`,
  "<p>a broken arrow with a cross: lost; with a bar: the link was cut</p>",
  "<p>a cross at the receiver: no process ran there; a ring: the receiver refused the sender</p>",
  "<p>dotted: the run ended before it arrived, or before it was sent</p>",
  "<p><kbd>&uarr;</kbd> <kbd>&darr;</kbd> next and previous event; <kbd>&larr;</kbd> <kbd>&rarr;</kbd> the same at this node; <kbd>Home</kbd> <kbd>End</kbd></p>",
  "<p><kbd>m</kbd> other end of the message or write; <kbd>v</kbd> violation; <kbd>/</kbd> search</p>",
  "<p><kbd>+</kbd> <kbd>-</kbd> <kbd>0</kbd> or Ctrl and wheel: zoom; <kbd>t</kbd> rows or time</p>",
].join("\n");

function escaped(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll('"', "&quot;");
}
