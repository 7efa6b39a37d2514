/** How long the callers of `embedMachines` wait on a PostgreSQL log. Prints JSON lines. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { startLinks } from "../arrivals/links.ts";
import { median, round3 } from "../figures.ts";
import { postgresSide, startPostgres } from "../postgres.ts";
import { describeMachine, print, runBench, type Settings, select } from "../rounds.ts";
import type { RunFigures } from "../sides.ts";
import {
  closeNodes,
  ELECTION_TIMEOUT_MS,
  type LogNodeRequest,
  openLogSide,
  startLogNodes,
} from "./log-sides.ts";

export interface WaitsOptions {
  /** The built checkout with which this one is compared. */
  readonly other: string;
  readonly only: readonly string[];
  /** Between the database and its clients, in each direction. */
  readonly delayMs: number;
  readonly settings: Settings;
}

interface Run extends WaitsOptions {
  readonly url: string;
  readonly directory: string;
}

const BENCHES = [
  { name: "command", measure: compareCommands },
  { name: "follower", measure: compareWithCounter },
  { name: "stop", measure: compareStops },
];

/** Calls this far apart find the leader at its slowest polling, as those of a quiet service do. */
const QUIET_LOAD = { callers: 1, perSecond: 10 };
/** The calls on each follower around a stop. One of them starts within a few ms of it. */
const STOP_LOAD = { callers: 1, perSecond: 100, seconds: 1 };
const STOP_AFTER_MS = 300;

export async function measureWaits(options: WaitsOptions): Promise<void> {
  const { only, delayMs, settings } = options;
  const benches = select(BENCHES, only);
  if (benches.length === 0) throw new RangeError(`nothing to measure with --only ${only}`);
  const direct = await startPostgres();
  if (direct === undefined) return;
  const url = new URL(direct);
  const links = await startLinks([Number(url.port)], delayMs);
  url.port = String(links.ports[0]);
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
  try {
    print({ ...describeMachine(directory, settings), delayMs });
    for (const { measure } of benches) await measure({ ...options, url: url.href, directory });
  } finally {
    await links.close();
    rmSync(directory, { recursive: true });
  }
}

/** One caller on the leader of each build. */
async function compareCommands({ url, other, settings }: Run): Promise<void> {
  const theirs = await startLogNodes("embedded", url, other);
  const ours = await startLogNodes("embedded", url);
  const sides = new Map([
    ["other-leader", await openLogSide(theirs, theirs.slice(0, 1))],
    ["this-leader", await openLogSide(ours, ours.slice(0, 1))],
  ]);
  const parts = [
    { side: "other-leader", callers: 1 },
    { side: "this-leader", callers: 1 },
  ] as const;
  await runBench({ name: "command", parts }, sides, settings);
  await closeNodes([...theirs, ...ours]);
}

/** Occasional commands on a follower, and updates of a counter row in the same database. */
async function compareWithCounter({ url, directory, settings }: Run): Promise<void> {
  const nodes = await startLogNodes("embedded", url);
  const sides = new Map([
    ["counter-row", await postgresSide("counter", url, directory)],
    ["this-follower", await openLogSide(nodes, nodes.slice(1, 2))],
  ]);
  const parts = [
    { side: "counter-row", ...QUIET_LOAD },
    { side: "this-follower", ...QUIET_LOAD },
  ] as const;
  // At this rate, a round of the usual length would have too few calls.
  const longer = { ...settings, seconds: 2 * settings.seconds };
  await runBench({ name: "follower", parts }, sides, longer);
  await closeNodes(nodes);
}

async function compareStops({ url, other, settings }: Run): Promise<void> {
  const sides = [
    { side: "other", checkout: other, waitsMs: [] as number[] },
    { side: "this", checkout: undefined, waitsMs: [] as number[] },
  ];
  for (let round = 1; round <= settings.rounds; round++) {
    for (const { side, checkout, waitsMs } of sides) {
      const waitMs = await measureStop(url, checkout);
      waitsMs.push(waitMs);
      print({ line: "measurement", bench: "stop", side, round, ...describeWait(waitMs) });
    }
  }
  for (const { side, waitsMs } of sides) {
    print({
      line: "median",
      bench: "stop",
      side,
      ...describeWait(median(waitsMs)),
      lowestMs: Math.round(Math.min(...waitsMs)),
      highestMs: Math.round(Math.max(...waitsMs)),
    });
  }
}

/** Returns the duration in ms of the slowest call on a follower, while the leader closes. */
async function measureStop(url: string, checkout: string | undefined): Promise<number> {
  const nodes = await startLogNodes("embedded", url, checkout);
  const [leader, ...followers] = nodes;
  const load: LogNodeRequest = { load: STOP_LOAD };
  const call = () => Promise.all(followers.map((node) => node.ask<RunFigures>(load)));
  await call(); // A node's first calls are slow.
  const stop = delay(STOP_AFTER_MS).then(() =>
    leader?.ask({ closes: true } satisfies LogNodeRequest),
  );
  const [results] = await Promise.all([call(), stop]);
  await closeNodes(nodes);
  return Math.max(...results.flatMap(({ latenciesUs = [] }) => latenciesUs)) / 1_000;
}

function describeWait(waitMs: number): object {
  return { waitMs: Math.round(waitMs), electionTimeouts: round3(waitMs / ELECTION_TIMEOUT_MS) };
}
