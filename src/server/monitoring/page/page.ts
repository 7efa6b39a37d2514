/**
 * The status page, a single HTML document that needs only `status.json` from the same port. Its
 * script is the source text of the classes in this folder, so those classes may import only types.
 */
import { createHash } from "node:crypto";
import { Chart } from "./chart.ts";
import { Elements } from "./elements.ts";
import { Poll } from "./poll.ts";
import { STYLE } from "./style.ts";
import { Texts } from "./texts.ts";
import { View } from "./view.ts";

/** `__name` is defined because esbuild, which tsx uses, inserts calls to it to preserve names. */
const SCRIPT = `"use strict";
const __name = (value) => value;
${Object.entries({ Texts, Elements, Chart, View, Poll })
  .map(([name, part]) => `const ${name} = ${String(part)};`)
  .join("\n")}
{
  const texts = new Texts();
  const elements = new Elements(document);
  const view = new View(document, elements, texts, new Chart(elements, texts));
  void new Poll(window, texts, view).ask();
}`;

const ICON = `data:image/svg+xml,${encodeURIComponent(
  '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16"><circle cx="8" cy="8" r="7" fill="#2b6c8f"/><path d="M8 3.8V8l2.8 1.9" fill="none" stroke="#fff" stroke-width="1.6" stroke-linecap="round"/></svg>',
)}`;

/** One icon per health state. The stylesheet shows one at a time. */
const MARKS = `<svg id="mark" viewBox="0 0 40 40" aria-hidden="true">
<circle cx="20" cy="20" r="19"/>
<path class="ok" d="M12 20.5l5.5 5.5L28.5 14.5"/>
<path class="degraded" d="M20 11v11M20 28v.2"/>
<path class="down lost" d="M14 14l12 12M26 14L14 26"/>
<path class="waiting" d="M13 20h.2M20 20h.2M27 20h.2"/>
</svg>`;

const HTML = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>tsoracle</title>
<link rel="icon" href="${ICON}">
<style>${STYLE}</style>
</head>
<body data-health="waiting">
<header>
<p><b>tsoracle</b> <span id="name"></span></p>
<p id="updated"></p>
</header>
<main>
<section id="top" aria-labelledby="summary">
${MARKS}
<h1 id="summary">Loading status&hellip;</h1>
<p id="about"></p>
<noscript><p>This page needs JavaScript. <a href="status.json">status.json</a> has the same data.</p></noscript>
</section>
<p id="said" role="status"></p>
<section id="attention" aria-labelledby="attention-title" hidden>
<h2 id="attention-title">What needs attention</h2>
<ul id="warnings"></ul>
</section>
<section id="now" aria-labelledby="now-title" hidden>
<h2 id="now-title">Right now</h2>
<dl id="figures"></dl>
</section>
<section id="nodes" aria-labelledby="nodes-title" hidden>
<h2 id="nodes-title">Nodes</h2>
<table aria-labelledby="nodes-title">
<thead><tr><th scope="col">Node</th><th scope="col">Role</th><th scope="col">State</th></tr></thead>
<tbody id="members"></tbody>
</table>
</section>
<section id="machines" aria-labelledby="machines-title" hidden>
<h2 id="machines-title">Machines</h2>
<table aria-labelledby="machines-title">
<thead><tr><th scope="col">Machine</th><th scope="col">Rows (memory)</th><th scope="col">State</th></tr></thead>
<tbody id="machine-rows"></tbody>
</table>
</section>
<section id="commands" aria-labelledby="commands-title" hidden>
<h2 id="commands-title">Commands called on this node in the last minute</h2>
<table aria-labelledby="commands-title">
<thead><tr><th scope="col">Command</th><th scope="col">Duration</th><th scope="col">Failures</th></tr></thead>
<tbody id="command-rows"></tbody>
</table>
</section>
<section id="store" aria-labelledby="store-title" hidden>
<h2 id="store-title"></h2>
<table aria-labelledby="store-title">
<thead><tr><th scope="col">Member</th><th scope="col">Role</th><th scope="col">Database</th></tr></thead>
<tbody id="store-members"></tbody>
</table>
</section>
<section id="hour" aria-labelledby="hour-title" hidden>
<h2 id="hour-title"></h2>
<div id="chart" aria-hidden="true"></div>
<p id="changes-title"></p>
<ol id="changes"></ol>
</section>
<section id="more" aria-labelledby="more-title">
<h2 id="more-title">This node</h2>
<dl id="details"></dl>
</section>
</main>
<footer>
<p>This page is read-only. <a href="metrics">Metrics for Prometheus</a> <a href="status.json">This page as JSON</a></p>
</footer>
<script>${SCRIPT}</script>
</body>
</html>
`;

/** The page and its response headers. */
export const STATUS_PAGE = {
  html: HTML,
  headers: {
    "content-type": "text/html; charset=utf-8",
    "cache-control": "no-cache",
    "content-security-policy": [
      "default-src 'none'",
      `script-src '${computeCspHash(SCRIPT)}'`,
      `style-src '${computeCspHash(STYLE)}'`,
      "img-src data:",
      "connect-src 'self'",
      "base-uri 'none'",
      "form-action 'none'",
      "frame-ancestors 'none'",
    ].join("; "),
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
  },
} as const;

/** Returns the Content-Security-Policy hash of an inline script or style. */
function computeCspHash(text: string): string {
  return `sha256-${createHash("sha256").update(text).digest("base64")}`;
}
