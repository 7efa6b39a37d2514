/** Measures the rows with a fixed arrival rate, and prints JSON lines. */
import type { SnapshotFigures, Task } from "../app-node.ts";
import { inProcessSide, startNodes } from "../cluster-sides.ts";
import { findPercentile, median } from "../figures.ts";
import type { Settings } from "../rounds.ts";
import type { Side } from "../sides.ts";
import { warmUp } from "../warm-up.ts";
import { LATENCY_LENGTH, type LatencyRow, SNAPSHOT_ROW } from "./latency-rows.ts";
import type { SideName } from "./rows.ts";

/** The connections of pgbench. The other callers need only one. */
const CONNECTIONS = 64;

/** The sides alternate. The percentiles are those of all rounds together. */
export async function measureLatency(
  { name, perSecond, length, hasOneSnapshot }: LatencyRow,
  sides: ReadonlyMap<SideName, Side>,
  { seconds, rounds, warmUp: calls }: Settings,
): Promise<void> {
  const load = { callers: CONNECTIONS, seconds: length * seconds, perSecond };
  for (const side of sides.values()) await warmUp(side, load, calls);
  const found = [...sides].map(([label, side]) => ({
    label,
    side,
    latenciesUs: [] as (readonly number[])[],
    rates: [] as number[],
  }));
  for (let round = 0; round < rounds; round++) {
    const snapshots = round === 0 ? 1 : 0;
    for (const { side, latenciesUs, rates } of found) {
      const measured = await side.measure(hasOneSnapshot ? { ...load, snapshots } : load);
      latenciesUs.push(measured.latenciesUs ?? []);
      rates.push(measured.perSecond);
    }
  }
  printLines(
    name,
    found.map(({ label, latenciesUs, rates }) =>
      summarise(label, latenciesUs.flat(), median(rates)),
    ),
  );
}

export async function measureSnapshot(directory: string, settings: Settings): Promise<void> {
  const { name, rows, perSecond } = SNAPSHOT_ROW;
  const { seconds, nodeFlags } = settings;
  const nodes = await startNodes("app-node.ts", { directory, profile: undefined }, { nodeFlags });
  const leader = nodes.find(({ first }) => first.leads);
  if (leader === undefined) throw new Error("leadership changed while the nodes started");
  await leader.ask({ fill: rows } satisfies Task);
  const side = await inProcessSide("commands", nodes, "leader");
  await warmUp(side, { callers: 1, perSecond }, settings.warmUp);
  for (const node of nodes) await node.ask({ settle: true } satisfies Task);
  const task: Task = { aroundSnapshot: { perSecond, seconds: LATENCY_LENGTH * seconds } };
  const { duringUs, outsideUs } = await leader.ask<SnapshotFigures>(task);
  for (const node of nodes) await node.close();
  printLines(name, [
    summarise("outside", outsideUs, perSecond),
    summarise("during", duringUs, perSecond),
  ]);
}

function summarise(side: string, latenciesUs: readonly number[], perSecond: number) {
  const sorted = Float64Array.from(latenciesUs).sort();
  return {
    side,
    calls: sorted.length,
    completedPerSecond: Math.round(perSecond),
    p50Us: Math.round(findPercentile(sorted, 0.5)),
    p99Us: Math.round(findPercentile(sorted, 0.99)),
  };
}

function printLines(bench: string, sides: readonly ReturnType<typeof summarise>[]): void {
  for (const side of sides) console.log(JSON.stringify({ line: "latency", bench, ...side }));
  const [over, of] = sides;
  if (over === undefined || of === undefined) return;
  const divide = (figure: "p50Us" | "p99Us") => Number((of[figure] / over[figure]).toPrecision(3));
  const ratios = { p50: divide("p50Us"), p99: divide("p99Us") };
  console.log(JSON.stringify({ line: "ratio", bench, of: of.side, over: over.side, ...ratios }));
}
