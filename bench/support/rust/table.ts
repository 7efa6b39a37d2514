/** Formats rows as a table that grows while they are measured, or as JSON lines. */
import { median, round3 } from "../figures.ts";
import type { Measured } from "./clients.ts";
import type { SideName } from "./server.ts";

/** The measurements of each side, in the order of the rounds. */
export type Found = ReadonlyMap<SideName, readonly Measured[]>;

const HEAD = [
  "",
  "original/s",
  "ours/s",
  "ratio",
  "spread",
  "original p50",
  "ours p50",
  "original CPU",
  "ours CPU",
];
const WIDTHS = [16, 11, 11, 8, 17, 13, 11, 13, 11];

export function tableHead(): string {
  return cells(HEAD);
}

/**
 * The "spread" column shows the lowest and the highest ratio or, if only one side is measured, its
 * lowest and highest calls per second.
 */
export function tableRow(name: string, found: Found): string {
  const [original, ours] = [mediansOf(found.get("original")), mediansOf(found.get("ours"))];
  const ratios = ratiosOf(found);
  const alone = [...found.values()].flat().map(({ perSecond }) => perSecond);
  const spread = ratios.length > 0 ? spreadOf(ratios, 2, "x") : spreadOf(alone, 0);
  return cells([
    name,
    ...[
      shown(original.perSecond, 0),
      shown(ours.perSecond, 0),
      shown(median(ratios), 2, "x"),
      spread,
    ],
    ...[
      shown(original.p50Us, 0, " us"),
      shown(ours.p50Us, 0, " us"),
      shown(original.serverCpuUs, 1, " us"),
      shown(ours.serverCpuUs, 1, " us"),
    ],
  ]);
}

export function jsonRow(name: string, found: Found): string {
  const sides = [...found].map(([side, rounds]) => [
    side,
    { ...rounded(mediansOf(rounds)), rounds: rounds.map(rounded) },
  ]);
  const ratios = ratiosOf(found);
  const ratio =
    ratios.length === 0
      ? undefined
      : {
          median: round3(median(ratios)),
          lowest: round3(Math.min(...ratios)),
          highest: round3(Math.max(...ratios)),
        };
  return JSON.stringify({ row: name, ...Object.fromEntries(sides), ratio });
}

/**
 * Returns the ratio of this project to Rust tsoracle for each round. Comparing within a round means
 * that a temporary slowdown of the machine affects both sides.
 */
function ratiosOf(found: Found): readonly number[] {
  const [original, ours] = [found.get("original"), found.get("ours")];
  if (original === undefined || ours === undefined) return [];
  return ours.map(({ perSecond }, round) => perSecond / (original[round]?.perSecond ?? Number.NaN));
}

function mediansOf(rounds: readonly Measured[] = []): Measured {
  const of = (name: keyof Measured): number => median(rounds.map((each) => each[name]));
  return {
    perSecond: of("perSecond"),
    p50Us: of("p50Us"),
    p99Us: of("p99Us"),
    serverCpuUs: of("serverCpuUs"),
  };
}

function rounded({ perSecond, p50Us, p99Us, serverCpuUs }: Measured): object {
  return {
    perSecond: Math.round(perSecond),
    p50Us: round3(p50Us),
    p99Us: round3(p99Us),
    serverCpuUs: round3(serverCpuUs),
  };
}

function spreadOf(values: readonly number[], digits: number, unit = ""): string {
  return `${shown(Math.min(...values), digits)}..${shown(Math.max(...values), digits, unit)}`;
}

function shown(value: number, digits: number, unit = ""): string {
  if (Number.isNaN(value)) return "-";
  return (
    value.toLocaleString("en-US", {
      minimumFractionDigits: digits,
      maximumFractionDigits: digits,
    }) + unit
  );
}

function cells(texts: readonly string[]): string {
  return texts
    .map((text, index) =>
      index === 0 ? text.padEnd(WIDTHS[0] ?? 0) : text.padStart(WIDTHS[index] ?? 0),
    )
    .join(" ");
}
