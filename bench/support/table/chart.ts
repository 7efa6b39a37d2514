/** Draws the ratios of the page's tables as bars on a logarithmic scale, in SVG. */
import { formatNumber, formatRatio, parseNumbers } from "./results.ts";
import { COMPARISONS } from "./rows.ts";
import { readTable } from "./sections.ts";

export const WIDTH = 760;
const MARGIN = 20;
/** The right edge of the column of callers. */
const CALLERS_X = 310;
/** The extent of the bars. Their labels need the space on either side. */
const PLOT = { left: 365, right: 690, top: 76 };
const ROW_HEIGHT = 20;
const GROUP_HEIGHT = 30;
export const COLOURS = {
  ground: "#f6f8fa",
  text: "#1f2328",
  muted: "#59636e",
  grid: "#d0d7de",
  faster: "#54aeff",
  slower: "#fb8f44",
};

export function drawChart(page: string): string {
  const groups = COMPARISONS.map(({ name, title }) => ({
    title,
    body: readTable(page, name).body,
  })).filter(({ body }) => body.some((cells) => readRatios(cells).length > 0));
  const ends = groups.flatMap(({ body }) => body.flatMap(readRatios));
  const from = Math.log10(Math.min(0.1, ...ends));
  const to = Math.log10(Math.max(10, ...ends));
  const xOf = (ratio: number): number =>
    Math.round(PLOT.left + ((Math.log10(ratio) - from) / (to - from)) * (PLOT.right - PLOT.left));

  let y = PLOT.top;
  const rows: string[] = [];
  for (const { title, body } of groups) {
    rows.push(...drawHeading(title, y));
    y += GROUP_HEIGHT;
    for (const cells of body) {
      rows.push(...drawRow(cells, y + ROW_HEIGHT / 2, xOf));
      y += ROW_HEIGHT;
    }
  }
  const grid: string[] = [];
  for (let power = Math.ceil(from); power <= to; power++) {
    const x = xOf(10 ** power);
    const label = `${formatNumber(10 ** power, 1)}×`;
    grid.push(
      `<path d="M${x} ${PLOT.top}V${y + 4}" stroke="${power === 0 ? COLOURS.muted : COLOURS.grid}"/>`,
      ...[PLOT.top - 6, y + 20].map((at) => text(x, at, label, "middle", COLOURS.muted)),
    );
  }
  return drawFrame("The throughput of tsoracle, relative to the other system", y + 36, [
    text(
      MARGIN,
      47,
      "Right of 1×, tsoracle is faster. Bars show the median of the rounds, and lines their range.",
      "start",
      COLOURS.muted,
    ),
    text(CALLERS_X, PLOT.top - 6, "Callers", "end", COLOURS.muted),
    ...grid,
    ...rows,
  ]);
}

export function drawFrame(title: string, height: number, content: readonly string[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}" role="img" font-family="system-ui, sans-serif" font-size="13">`,
    `<title>${title}</title>`,
    "<!-- The opaque background keeps the chart legible on light and dark pages. -->",
    `<rect x="0.5" y="0.5" width="${WIDTH - 1}" height="${height - 1}" rx="10" fill="${COLOURS.ground}" stroke="${COLOURS.grid}"/>`,
    `<g font-size="16" font-weight="600">${text(MARGIN, 28, title)}</g>`,
    ...content,
    "</svg>\n",
  ].join("\n");
}

/** The band hides the grid behind the title. */
function drawHeading(title: string, top: number): string[] {
  return [
    `<rect x="${MARGIN - 8}" y="${top + 5}" width="${WIDTH - 2 * MARGIN + 16}" height="22" rx="4" fill="#e6eaef"/>`,
    `<g font-weight="600">${text(MARGIN, top + 21, title)}</g>`,
  ];
}

/** Returns the median, the lowest and the highest ratio, or nothing if the row was not measured. */
function readRatios(cells: readonly string[]): readonly number[] {
  return parseNumbers(cells[4]);
}

function drawRow(cells: readonly string[], y: number, xOf: (ratio: number) => number): string[] {
  const [label = "", callers = ""] = cells;
  const [ratio, lowest = 1, highest = 1] = readRatios(cells);
  const baseline = y + 4;
  const labels = [
    text(MARGIN, baseline, label.replaceAll("`", "")),
    text(CALLERS_X, baseline, callers, "end"),
  ];
  if (ratio === undefined) {
    return [...labels, text(xOf(1) + 6, baseline, "not measured", "start", COLOURS.muted)];
  }
  const left = xOf(Math.min(1, ratio));
  const right = xOf(Math.max(1, ratio));
  const value = `${formatRatio(ratio)}×`;
  return [
    ...labels,
    `<rect x="${left}" y="${y - 7}" width="${right - left}" height="14" fill="${ratio < 1 ? COLOURS.slower : COLOURS.faster}"/>`,
    `<path d="M${xOf(lowest)} ${y}H${xOf(highest)}" stroke="${COLOURS.text}"/>`,
    `<g stroke="${COLOURS.ground}" stroke-width="4" paint-order="stroke">${
      ratio < 1
        ? text(xOf(lowest) - 5, baseline, value, "end")
        : text(xOf(highest) + 5, baseline, value)
    }</g>`,
  ];
}

export function text(
  x: number,
  y: number,
  content: string,
  anchor = "start",
  fill = COLOURS.text,
): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}" fill="${fill}">${content}</text>`;
}
