/** Draws throughput, latency and failed calls over time as SVG, with the faults as bands. Pure. */
import type { Second } from "./meter.ts";

export interface Band {
  readonly name: string;
  readonly fromS: number;
  readonly toS: number;
}

interface Line {
  readonly name: string;
  /** One value per second, or `undefined` for a second without data. */
  readonly values: readonly (number | undefined)[];
}

interface Panel {
  readonly label: string;
  readonly height: number;
  readonly lines: readonly Line[];
}

const WIDTH = 1_040;
const LEFT = 52;
const RIGHT = 16;
const TOP = 22;
const GAP = 34;
const BOTTOM = 24;
/** The minimum distance between two fault numbers of up to three digits. */
const NUMBER_PX = 28;
const STEPS_S = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1_800, 3_600];
const MOST_STEPS = 12;

/** Draws the chart. The bands are numbered in order, starting at 1. */
export function chart(seconds: readonly Second[], bands: readonly Band[]): string {
  const values = (read: (second: Second) => number | undefined): Line["values"] =>
    seconds.map(read);
  const latency = (read: (second: Second) => number): Line["values"] =>
    values((second) => (second.calls === 0 ? undefined : read(second)));
  const panels: readonly Panel[] = [
    {
      label: "Calls answered in each second",
      height: 170,
      lines: [{ name: "calls", values: values(({ calls }) => calls) }],
    },
    {
      label: "Latency of these calls, ms",
      height: 200,
      lines: [
        { name: "worst", values: latency(({ worstMs }) => worstMs) },
        { name: "99 %", values: latency(({ p99Ms }) => p99Ms) },
        { name: "median", values: latency(({ medianMs }) => medianMs) },
      ],
    },
    {
      label: "Calls that failed in each second",
      height: 70,
      lines: [{ name: "failed", values: values(({ failed }) => failed) }],
    },
  ];
  const tops = panels.map((_, index) =>
    panels.slice(0, index).reduce((top, { height }) => top + height + GAP, TOP + GAP),
  );
  const bottom = (tops.at(-1) ?? 0) + (panels.at(-1)?.height ?? 0);
  const xAt = (s: number): number =>
    LEFT + (s / Math.max(1, seconds.length)) * (WIDTH - LEFT - RIGHT);
  return [
    `<svg viewBox="0 0 ${WIDTH} ${bottom + BOTTOM}" role="img" aria-label="Throughput, latency and failed calls over time">`,
    ...drawBands(bands, xAt, bottom),
    ...drawTimes(seconds.length, xAt, bottom),
    ...panels.flatMap((panel, index) => drawPanel(panel, tops[index] ?? 0, xAt)),
    "</svg>",
  ].join("\n");
}

function drawBands(
  bands: readonly Band[],
  xAt: (s: number) => number,
  bottom: number,
): readonly string[] {
  let free = 0;
  return bands.map(({ name, fromS, toS }, index) => {
    const x = xAt(fromS);
    const end = xAt(toS);
    const middle = (x + end) / 2;
    const hasRoom = middle >= free;
    if (hasRoom) free = middle + NUMBER_PX;
    const number = hasRoom
      ? `<text class="number" x="${px(middle)}" y="14">${index + 1}</text>`
      : "";
    const box = `x="${px(x)}" width="${px(Math.max(1, end - x))}" y="${TOP}" height="${bottom - TOP}"`;
    return `<g><title>${index + 1}: ${escaped(name)}</title><rect class="fault" ${box}/>${number}</g>`;
  });
}

function drawTimes(seconds: number, xAt: (s: number) => number, bottom: number): readonly string[] {
  const step = STEPS_S.find((each) => seconds / each <= MOST_STEPS) ?? seconds;
  return Array.from({ length: Math.floor(seconds / step) + 1 }, (_, index) => {
    const s = index * step;
    return `<text class="time" x="${px(xAt(s))}" y="${bottom + 16}">${clock(s)}</text>`;
  });
}

/** The scale is logarithmic, because a burst is twenty times the usual load. It includes 0. */
function drawPanel(
  { label, height, lines }: Panel,
  top: number,
  xAt: (s: number) => number,
): readonly string[] {
  const most = lines
    .flatMap(({ values }) => values)
    .reduce<number>((highest, value) => Math.max(highest, value ?? 0), 9);
  const decades = Math.ceil(Math.log10(most + 1));
  const yAt = (value: number): number => top + height * (1 - Math.log10(value + 1) / decades);
  const ticks = [0, ...Array.from({ length: decades + 1 }, (_, power) => 10 ** power)].filter(
    (value) => yAt(value) >= top && (height > 100 || value !== 1),
  );
  const names = lines.map(({ name }) => `<tspan class="${classOf(name)}" dx="14">${name}</tspan>`);
  return [
    `<text class="label" x="${LEFT}" y="${top - 8}">${label}${lines.length > 1 ? names.join("") : ""}</text>`,
    ...ticks.map(
      (value) =>
        `<path class="grid" d="M${LEFT} ${px(yAt(value))}H${WIDTH - RIGHT}"/><text class="value" x="${LEFT - 6}" y="${px(yAt(value) + 4)}">${value.toLocaleString("en")}</text>`,
    ),
    ...lines.map(
      ({ name, values }) => `<path class="line ${classOf(name)}" d="${steps(values, xAt, yAt)}"/>`,
    ),
  ];
}

/** Draws each second as a horizontal segment, so that a value between two gaps is visible. */
function steps(
  values: Line["values"],
  xAt: (s: number) => number,
  yAt: (value: number) => number,
): string {
  return values
    .map((value, s) => {
      if (value === undefined) return "";
      const to = `${px(yAt(value))}H${px(xAt(s + 1))}`;
      return values[s - 1] === undefined ? `M${px(xAt(s))} ${to}` : `V${to}`;
    })
    .join("");
}

export function clock(s: number): string {
  return `${Math.floor(s / 60)}:${String(Math.floor(s % 60)).padStart(2, "0")}`;
}

export function escaped(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll('"', "&quot;");
}

function classOf(name: string): string {
  return name === "99 %" ? "p99" : name;
}

function px(value: number): string {
  return String(Math.round(value * 10) / 10);
}
