/** Draws the 99th percentile of an invoice against the arrival rate, for each delay, in SVG. */
import { COLOURS, drawFrame, text, WIDTH } from "./chart.ts";
import { findLatency, isOverloaded } from "./latency-results.ts";
import { DELAYS_MS, LATENCY_ROWS, RATES, SIDE_LABELS } from "./latency-rows.ts";
import { formatNumber, type Line } from "./results.ts";
import type { SideName } from "./rows.ts";

const HEIGHT = 350;
const PLOT = { left: 76, top: 104, bottom: 296, gap: 36, inset: 24 };
const PANEL_WIDTH = (WIDTH - PLOT.left - 20 - 2 * PLOT.gap) / DELAYS_MS.length;
/** The scale is logarithmic, from 1 ms to this power of ten. Its top means "overloaded". */
const DECADES = 3;

const SERIES: readonly {
  readonly side: SideName;
  readonly colour: string;
  readonly dash: string;
}[] = [
  { side: "replicated/invoice", colour: "#bc4c00", dash: "6 4" },
  { side: "app/leader-invoice", colour: "#0969da", dash: "none" },
  { side: "app/follower-invoice", colour: "#1a7f37", dash: "2 3" },
];

export function drawLatencyChart(lines: readonly Line[]): string {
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
      drawPanel(lines, delayMs, PLOT.left + index * (PANEL_WIDTH + PLOT.gap)),
    ),
    text((PLOT.left + WIDTH) / 2, HEIGHT - 14, "Calls per second", "middle", COLOURS.muted),
  ]);
}

function drawPanel(lines: readonly Line[], delayMs: number, left: number): readonly string[] {
  const [lowest = 1] = RATES;
  const span = Math.log10(Math.max(...RATES) / lowest);
  const toX = (rate: number): number =>
    Math.round(
      left + PLOT.inset + (Math.log10(rate / lowest) / span) * (PANEL_WIDTH - 2 * PLOT.inset),
    );
  const rows = LATENCY_ROWS.filter((row) => row.call === "invoice" && row.delayMs === delayMs);
  const grid = Array.from(
    { length: DECADES + 1 },
    (_, power) =>
      `<path d="M${left} ${toY(10 ** power)}h${PANEL_WIDTH}" stroke="${COLOURS.grid}"/>`,
  );
  const curves = SERIES.flatMap(({ side, colour, dash }) => {
    const points = rows.flatMap((row) => {
      const latency = findLatency(lines, row.name, side);
      if (latency === undefined) return [];
      const isOver = isOverloaded(row, latency);
      return { x: toX(row.perSecond), y: isOver ? PLOT.top : toY(latency.p99Us / 1_000), isOver };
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
