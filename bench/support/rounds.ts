/**
 * Runs benchmarks in rounds that alternate between the two sides, and prints JSON lines.
 * `bench/README.md` explains the lines and the flags.
 */
import { mkdtempSync, readFileSync, rmSync, statfsSync } from "node:fs";
import { cpus, loadavg, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import {
  type Figure,
  type Measurement,
  machineCpuUs,
  medianRatio,
  medians,
  ratios,
  round3,
} from "./figures.ts";
import type { Side } from "./sides.ts";
import { WARM_UP_CALLS, warmUp } from "./warm-up.ts";

/** One side under the load of `callers`. */
export interface Part<SideName extends string> {
  readonly side: SideName;
  readonly callers: number;
  /** See `Load`. */
  readonly perSecond?: number | undefined;
}

export interface Bench<SideName extends string> {
  readonly name: string;
  /** The baseline, the side that is compared with it, and any that are shown for reference. */
  readonly parts: readonly [Part<SideName>, ...Part<SideName>[]];
  /** The duration of an additional round that is not counted, after the warm-up. */
  readonly warmSeconds?: number;
}

/** The directories that a side may use during the benchmarks. */
export interface Place {
  /** The side's own directory, which does not exist yet. */
  readonly directory: string;
  /** Where the side's server writes a CPU profile. */
  readonly profile: string | undefined;
}

/** With `--quiet`, a round is discarded if other processes use more cores than this. */
const QUIET_CORES = 0.3;
const QUIET_MS = 500;

export interface Settings {
  readonly seconds: number;
  readonly rounds: number;
  readonly quiet: boolean;
  /** The number of calls that warm a side up. See `warm-up.ts`. */
  readonly warmUp: number;
  /** The options of Node for the nodes of an application in `table`. */
  readonly nodeFlags?: readonly string[] | undefined;
}

/** The default of `--seconds`, and the least with which results are published. */
export const ROUND_SECONDS = 2;

/**
 * Runs the benchmarks selected on the command line. `open` creates each side that they need.
 * Benchmarks with an unavailable side are skipped.
 */
export async function runBenches<SideName extends string>(
  all: readonly Bench<SideName>[],
  open: (side: SideName, place: Place) => Promise<Side | undefined>,
): Promise<void> {
  const { values: flags } = parseArgs({
    options: {
      seconds: { type: "string", default: String(ROUND_SECONDS) },
      "warm-up": { type: "string", default: String(WARM_UP_CALLS) },
      rounds: { type: "string", default: "9" },
      only: { type: "string", multiple: true, default: [] },
      quiet: { type: "boolean", default: false },
      profile: { type: "string" },
    },
  });
  const settings = {
    seconds: Number(flags.seconds),
    rounds: Number(flags.rounds),
    quiet: flags.quiet,
    warmUp: Number(flags["warm-up"]),
  };
  const { seconds, rounds } = settings;
  const benches = select(all, flags.only);
  if (!(seconds > 0) || !(rounds >= 1) || !(settings.warmUp >= 0) || benches.length === 0) {
    throw new RangeError(`nothing to measure with ${process.argv.slice(2).join(" ")}`);
  }

  const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
  const sides = new Map<SideName, Side>();
  try {
    print(describeMachine(directory, settings));
    for (const name of new Set(benches.flatMap(({ parts }) => parts.map(({ side }) => side)))) {
      const profile = flags.profile === undefined ? undefined : join(flags.profile, name);
      const side = await open(name, { directory: join(directory, name), profile });
      if (side !== undefined) sides.set(name, side);
    }
    const measured = new Map<Bench<SideName>, Measurement[][]>();
    for (const bench of benches) {
      if (bench.parts.every(({ side }) => sides.has(side))) {
        measured.set(bench, await measureRounds(bench, sides, settings));
      }
    }
    for (const [bench, found] of measured) conclude(bench, sides, found);
  } finally {
    for (const each of sides.values()) await each.close();
    rmSync(directory, { recursive: true });
  }
}

/** Runs one benchmark on sides that are already open. */
export async function runBench<SideName extends string>(
  bench: Bench<SideName>,
  sides: ReadonlyMap<SideName, Side>,
  settings: Settings,
): Promise<void> {
  conclude(bench, sides, await measureRounds(bench, sides, settings));
}

/** Applies `--only`, whose values are names or their first words. */
export function select<Named extends { readonly name: string }>(
  all: readonly Named[],
  only: readonly string[],
): readonly Named[] {
  return all.filter(
    ({ name }) =>
      only.length === 0 || only.some((each) => name === each || name.startsWith(`${each}-`)),
  );
}

/** Returns the first line of a run that stores its data in `directory`. */
export function describeMachine(directory: string, settings: Settings): object {
  return {
    line: "machine",
    date: new Date().toISOString().slice(0, 10),
    cores: cpus().length,
    cpu: cpus()[0]?.model,
    node: process.version,
    fileSystem: `0x${statfsSync(directory).type.toString(16)}`,
    build: describeBuild(),
    seconds: settings.seconds,
    rounds: settings.rounds,
    warmUp: settings.warmUp,
    nodeFlags: settings.nodeFlags,
  };
}

function describeBuild(): string {
  const read = (name: string) => readFileSync(new URL(`../../${name}`, import.meta.url), "utf8");
  const { version } = JSON.parse(read("package.json"));
  const isReleased = !/^## .*Unreleased/m.test(read("CHANGELOG.md"));
  return isReleased ? `release ${version}` : `a development build after ${version}`;
}

/** Measures each part once per round, in turn. */
async function measureRounds<SideName extends string>(
  { name, parts, warmSeconds = 0 }: Bench<SideName>,
  sides: ReadonlyMap<SideName, Side>,
  { seconds, rounds, quiet, warmUp: calls }: Settings,
): Promise<Measurement[][]> {
  for (const part of parts) await warmUp(sideOf(sides, part.side), part, calls);
  if (warmSeconds > 0) {
    for (const { side, ...load } of parts) {
      await sideOf(sides, side).measure({ ...load, seconds: warmSeconds });
    }
  }
  const measured: Measurement[][] = [];
  while (measured.length < rounds) {
    if (quiet) await quietMachine();
    const found: Measurement[] = [];
    for (const { side, ...load } of parts) {
      found.push(await sideOf(sides, side).measure({ ...load, seconds }));
    }
    const counts = !quiet || found.every(({ otherCores }) => otherCores <= QUIET_CORES);
    if (counts) measured.push(found);
    const line = counts ? "measurement" : "disturbed";
    parts.forEach((part, index) => {
      const figures = shown(sideOf(sides, part.side), found[index]);
      print({
        line,
        bench: name,
        ...part,
        round: measured.length,
        ...figures,
        load: round3(loadavg()[0]),
      });
    });
  }
  return measured;
}

/** Returns once other processes have left the machine idle for `QUIET_MS`. */
async function quietMachine(): Promise<void> {
  for (;;) {
    const before = machineCpuUs();
    await delay(QUIET_MS);
    if (machineCpuUs() - before <= QUIET_CORES * QUIET_MS * 1000) return;
  }
}

function conclude<SideName extends string>(
  { name, parts }: Bench<SideName>,
  sides: ReadonlyMap<SideName, Side>,
  measured: readonly (readonly Measurement[])[],
): void {
  for (const [index, part] of parts.entries()) {
    const typical = medians(measured.flatMap((round) => round[index] ?? []));
    print({ line: "median", bench: name, ...part, ...shown(sideOf(sides, part.side), typical) });
  }
  const [over, of] = parts;
  if (of === undefined) return;
  const ratio = (figure: Figure): number | undefined => round3(medianRatio(figure, measured));
  const named =
    over.side === of.side
      ? { of: `${of.side} of ${of.callers}`, over: `${over.side} of ${over.callers}` }
      : { of: of.side, over: over.side };
  print({
    line: "ratio",
    bench: name,
    ...named,
    perSecond: ratio("perSecond"),
    lowest: round3(Math.min(...ratios("perSecond", measured))),
    highest: round3(Math.max(...ratios("perSecond", measured))),
    p50: ratio("p50Us"),
    p99: ratio("p99Us"),
    p99Lowest: round3(Math.min(...ratios("p99Us", measured))),
    p99Highest: round3(Math.max(...ratios("p99Us", measured))),
    serverRss: ratio("serverRssMib"),
    clientCpu: ratio("clientCpuUs"),
    serverCpu: ratio("serverCpuUs"),
    bytesWritten: ratio("bytesWritten"),
  });
}

function sideOf<SideName extends string>(sides: ReadonlyMap<SideName, Side>, name: SideName): Side {
  const side = sides.get(name);
  if (side === undefined) throw new TypeError(`${name} was not opened`);
  return side;
}

function shown({ unit }: Side, figures: Measurement | undefined): object {
  if (figures === undefined) throw new TypeError("a part has no measurement");
  const { perSecond, p50Us, p99Us, clientCpuUs, serverCpuUs, flushesPerRequest, otherCores } =
    figures;
  return {
    [`${unit}PerSecond`]: Math.round(perSecond),
    p50Us: Math.round(p50Us),
    p99Us: Math.round(p99Us),
    clientCpuUs: round3(clientCpuUs),
    serverCpuUs: round3(serverCpuUs),
    serverRssMib: round3(figures.serverRssMib),
    bytesWritten: round3(figures.bytesWritten),
    flushesPerRequest: round3(flushesPerRequest),
    otherCores: round3(otherCores),
  };
}

export function print(line: object): void {
  console.log(JSON.stringify(line));
}
