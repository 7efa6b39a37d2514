/**
 * Measures rows of the table in order, prints JSON lines, and exits at the first failure. Runs as a
 * child process of the suite, which ends the servers that a failure leaves behind.
 *
 *     node --import tsx bench/support/table/measure.ts TASK
 */

import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { type Floor, floorSide } from "../floor.ts";
import { type Part, runBench, type Settings } from "../rounds.ts";
import type { Side } from "../sides.ts";
import { FAILOVER_ROWS, HANDOVER_ROW } from "./failover-rows.ts";
import { LATENCY_ROWS, SNAPSHOT_ROW } from "./latency-rows.ts";
import { measureFailover } from "./measure-failover.ts";
import { measureHandover } from "./measure-handover.ts";
import { measureLatency, measureSnapshot } from "./measure-latency.ts";
import { measureScale } from "./measure-scale.ts";
import { ROWS, type SideName } from "./rows.ts";
import { SCALE_ROWS } from "./scale-rows.ts";
import { type System, type SystemName, startSystem } from "./systems.ts";

export interface Task {
  readonly names: readonly string[];
  readonly settings: Settings;
  readonly directory: string;
}

const { names, settings, directory }: Task = JSON.parse(process.argv[2] ?? "");
const running = new Map<SystemName, { system: System; sides: Map<SideName, Side> }>();
const floors = new Map<string, Side>();
/** The delay between the nodes of the running systems. */
let delayMs = 0;

for (const row of ROWS.filter(({ name }) => names.includes(name))) {
  await stopSystems([systemOf(row.other), systemOf(row.ours)]);
  const { name, callers } = row;
  const sides = new Map<string, Side>([
    [row.other, await openSide(row.other)],
    [row.ours, await openSide(row.ours)],
  ]);
  const parts: [Part<string>, ...Part<string>[]] = [
    { side: row.other, callers },
    { side: row.ours, callers },
  ];
  if (callers === 1 && row.floor !== undefined) {
    sides.set("floor", await openFloor(row.floor));
    parts.push({ side: "floor", callers });
  }
  await runBench({ name, parts }, sides, settings);
}
for (const floor of floors.values()) await floor.close();
await stopSystems([]);
for (const row of LATENCY_ROWS.filter(({ name }) => names.includes(name))) {
  await stopSystems(row.delayMs === delayMs ? row.sides.map(systemOf) : []);
  delayMs = row.delayMs;
  const sides = new Map<SideName, Side>();
  for (const name of row.sides) sides.set(name, await openSide(name));
  await measureLatency(row, sides, settings);
}
await stopSystems([]);
if (names.includes(SNAPSHOT_ROW.name)) await measureSnapshot(newDirectory(), settings);
for (const row of FAILOVER_ROWS.filter(({ name }) => names.includes(name))) {
  await measureFailover(row, newDirectory(), settings);
}
if (names.includes(HANDOVER_ROW.name)) await measureHandover(newDirectory(), settings);
for (const row of SCALE_ROWS.filter(({ name }) => names.includes(name))) {
  await measureScale(row, newDirectory(), settings);
}

/** Idle servers still send heartbeats and compact their logs, so only those of one row run. */
async function stopSystems(except: readonly SystemName[]): Promise<void> {
  for (const [name, { system, sides }] of running) {
    if (except.includes(name)) continue;
    for (const side of sides.values()) await side.close();
    await system.close();
    running.delete(name);
  }
}

async function openSide(name: SideName): Promise<Side> {
  const systemName = systemOf(name);
  const { system, sides } = running.get(systemName) ?? {
    system: await startSystem(systemName, newDirectory(), {
      delayMs,
      nodeFlags: settings.nodeFlags,
    }),
    sides: new Map<SideName, Side>(),
  };
  running.set(systemName, { system, sides });
  let side = sides.get(name);
  if (side === undefined) {
    side = await system.open(name.slice(systemName.length + 1));
    sides.set(name, side);
  }
  return side;
}

async function openFloor(floor: Floor): Promise<Side> {
  const key = JSON.stringify(floor);
  const side = floors.get(key) ?? (await floorSide(floor, newDirectory()));
  floors.set(key, side);
  return side;
}

function systemOf(side: SideName): SystemName {
  return side.split("/")[0] as SystemName;
}

/** Returns a path that does not exist yet. */
function newDirectory(): string {
  return join(mkdtempSync(join(directory, "side-")), "data");
}
