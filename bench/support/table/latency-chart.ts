/** Draws the 99th percentile of an invoice against the arrival rate, for each delay, in SVG. */
import { COLOURS, drawFrame, text, WIDTH } from "./chart.ts";
import { DELAYS_MS, RATES, SIDE_LABELS } from "./latency-rows.ts";
import { formatNumber, parseNumbers } from "./results.ts";
import type { SideName } from "./rows.ts";
import { readTable, type Table } from "./sections.ts";

const HEIGHT = 350;
const PLOT = { left: 76, top: 104, bottom: 296, gap: 36, inset: 60 };
const PANEL_WIDTH = (WIDTH - PLOT.left - 20 - (DELAYS_MS.length - 1) * PLOT.gap) / DELAYS_MS.length;
/** The scale is logarithmic, from 1 ms to this power of ten. Its top means "overloaded". */
const DECADES = 3;

const SERIES: readonly {
  readonly side: SideName;
  readonly colour: string;
  readonly dash: string;
}[] = [
  { side: "replicated/invoice", colour: "#bc4c00", dash: "6 4" },
  { side: "archived/leader-invoice", colour: "#0969da", dash: "none" },
  { side: "archived/follower-invoice", colour: "#1a7f37", dash: "2 3" },
];

export function drawLatencyChart(page: string): string {
  const table = readTable(page, "latency-invoice");
  const legend = SERIES.flatMap(({ side, colour, dash }, index) => {
    const x = 20 + 170 * index;
    return [
      `<path d="M${x} 50h28" stroke="${colour}" stroke-width="2" stroke-dasharray="${dash}"/>`,
      text(x + 34, 54, SIDE_LABELS[side] ?? side),
    ];
  });
  const scale = Array.from({ length: DECADES + 1 }, (_, power) =>
    text(
      PLOT.left - 6,
      toY(10 ** power) + 4,
      `${formatNumber(10 ** power, 1)} ms`,
      "end",
      COLOURS.muted,
    ),
  );
  return drawFrame("The 99th percentile of an invoice's latency. Lower is better.", HEIGHT, [
    ...legend,
    text(530, 54, "× cannot sustain the rate", "start", COLOURS.muted),
    ...scale,
    ...DELAYS_MS.flatMap((delayMs, index) =>
      drawPanel(table, delayMs, PLOT.left + index * (PANEL_WIDTH + PLOT.gap)),
    ),
    text((PLOT.left + WIDTH) / 2, HEIGHT - 14, "Calls per second", "middle", COLOURS.muted),
  ]);
}

function drawPanel({ head, body }: Table, delayMs: number, left: number): readonly string[] {
  const [lowest = 1] = RATES;
  const span = Math.log10(Math.max(...RATES) / lowest);
  const toX = (rate: number): number =>
    Math.round(
      left + PLOT.inset + (Math.log10(rate / lowest) / span) * (PANEL_WIDTH - 2 * PLOT.inset),
    );
  const rows = body.filter(([delay]) => parseNumbers(delay)[0] === delayMs);
  const grid = Array.from(
    { length: DECADES + 1 },
    (_, power) =>
      `<path d="M${left} ${toY(10 ** power)}h${PANEL_WIDTH}" stroke="${COLOURS.grid}"/>`,
  );
  const curves = SERIES.flatMap(({ side, colour, dash }) => {
    const column = head.indexOf(SIDE_LABELS[side] ?? side);
    const points = rows.flatMap((cells) => {
      const [perSecond = 1] = parseNumbers(cells[1]);
      const x = toX(perSecond);
      if (cells[column]?.startsWith("overloaded")) return { x, y: PLOT.top, isOver: true };
      const [, p99Ms] = parseNumbers(cells[column]);
      return p99Ms === undefined ? [] : { x, y: toY(p99Ms), isOver: false };
    });
    const path = points.map(({ x, y }) => `${x},${y}`).join(" ");
    return [
      `<polyline points="${path}" fill="none" stroke="${colour}" stroke-width="2" stroke-dasharray="${dash}"/>`,
      ...points.map(({ x, y, isOver }) =>
        isOver
          ? `<path d="M${x - 5} ${y - 5}l10 10m0 -10l-10 10" stroke="${colour}" stroke-width="2"/>`
          : `<circle cx="${x}" cy="${y}" r="3.5" fill="${colour}"/>`,
      ),
    ];
  });
  const title = delayMs === 0 ? "No delay" : `${delayMs} ms between the nodes`;
  return [
    `<g font-weight="600">${text(left + PANEL_WIDTH / 2, PLOT.top - 18, title, "middle")}</g>`,
    ...grid,
    ...RATES.map((rate) =>
      text(toX(rate), PLOT.bottom + 18, formatNumber(rate, 9), "middle", COLOURS.muted),
    ),
    ...curves,
  ];
}

function toY(ms: number): number {
  const share = Math.min(1, Math.max(0, Math.log10(ms) / DECADES));
  return Math.round(PLOT.bottom - share * (PLOT.bottom - PLOT.top));
}
