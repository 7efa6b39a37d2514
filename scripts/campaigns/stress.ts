/**
 * Runs three real nodes under load while processes and connections fail. Checks that all responses
 * are consistent with a single correct oracle and arrive on time, and that all calls succeed again
 * soon after each fault. Time that the processes spend waiting for a CPU is not counted, so a run
 * on a busy machine reveals little about recovery times.
 *
 *     npm run stress -- [--scenario NAME] [--seed N] [--seconds N] [--save FILE] [--report FILE]
 *     npm run stress -- --replay FILE [--report FILE]
 *
 *     --scenario NAME  steady, burst, kills, pauses, partitions, connections, restarts, slow-disk,
 *                      full-disk, clock-jumps, failpoints, new-members, or random, the default,
 *                      which combines all of them except new-members
 *     --seed N         determines the faults and their timing; random by default
 *     --seconds N      the duration of the load, 60 by default
 *     --save FILE      writes the faults to this file, as JSON
 *     --replay FILE    injects the faults from a saved file, which may have been edited
 *     --report FILE    the path of the HTML report, campaigns/stress-SEED.html by default
 *     --storage ENGINE, --peer-transport NAME  passed to every node. On RocksDB, the faults that
 *                      use the journal's failpoints are reported as not reached
 *
 *     --inject-violation [CHECKER...]  falsifies the recorded responses, once for each checker, or
 *                      for the named checkers only: timestamps, leaders, safe-points,
 *                      doubled-numbers, lost-numbers, leases, deadlines, interruptions, recoveries
 *
 * Exits with 1 if a check fails, and with 2 for invalid options. With an injected violation, exits
 * with 1 if the checker detects it and with 3 if it does not.
 */

import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { inspect, parseArgs } from "node:util";
import { messageOf } from "../../src/lib/base/errors.ts";
import { checkChoice } from "../../src/lib/base/options.ts";
import { counted } from "../../src/lib/platform/format.ts";
import { DISK_ENGINES } from "../../src/paxos/storage/engine-names.ts";
import { PEER_TRANSPORTS } from "../../src/paxos/transport/implementations.ts";
import { exitWithUsageError } from "./sim/options.ts";
import { clock } from "./stress/chart.ts";
import { INJECTIONS, isFound } from "./stress/injections.ts";
import type { Second } from "./stress/meter.ts";
import { reportPage } from "./stress/report.ts";
import { runSchedule } from "./stress/run.ts";
import { drawSchedule, readSchedule, type Schedule } from "./stress/schedule.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const { schedule, again, report, injected, nodeArgs } = readOptions();
// The nodes are killed when this process exits, but not when a signal terminates it.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(130));
console.log(
  `${counted(schedule.faults.length, "fault")} in ${schedule.seconds} s; again: ${again}`,
);
const startedAt = new Date();
const result = await runSchedule(schedule, injected, { onSecond: tell }, nodeArgs);
const { faults, violations, figures } = result;
mkdirSync(dirname(report), { recursive: true });
writeFileSync(report, reportPage({ ...result, command: again, about: aboutRun() }));

console.log(figures);
for (const { name, fromS, toS, interruptedMs, starvedMs, recoveredMs } of faults) {
  const noAnswer = `at most ${Math.round(interruptedMs)} ms without an answer`;
  const starved = `(its processes waited ${Math.round(starvedMs)} ms for a processor)`;
  console.log(
    `${clock(fromS).padStart(7)}  ${name}, for ${(toS - fromS).toFixed(1)} s: ${noAnswer} ${starved}, calls failed for ${Math.round(recoveredMs)} ms after it`,
  );
}
if (violations.length > 0) {
  console.log(`${counted(violations.length, "violation")}, the first of them:`);
  console.log(inspect(violations.slice(0, 3), { depth: 6 }));
  console.log(`to repeat these faults: ${again}`);
  process.exitCode = 1;
} else {
  console.log("no violation");
}
const missed = injected.filter((name) => !isFound(name, violations));
for (const name of injected) {
  console.log(`injected for ${name}: ${missed.includes(name) ? "NOT FOUND" : "found"}`);
}
if (missed.length > 0) process.exitCode = 3;
console.log(`report: ${report}`);

function aboutRun(): string {
  const commit = spawnSync("git", ["rev-parse", "--short", "HEAD"], { encoding: "utf8" }).stdout;
  const machine = `Node ${process.versions.node}, ${cpus().length} cores (${cpus()[0]?.model ?? "unknown"})`;
  return `${startedAt.toISOString().slice(0, 16).replace("T", " ")} UTC, commit ${commit?.trim() || "unknown"}, ${machine}`;
}

function tell(index: number, second: Second, fault: string | undefined): void {
  const { calls, failed, medianMs, p99Ms } = second;
  const cells = [
    `${index + 1} s`.padStart(7),
    `${calls.toLocaleString("en")} calls/s`.padStart(14),
    `median ${medianMs.toFixed(1)} ms`.padStart(17),
    `99 % ${p99Ms.toFixed(1)} ms`.padStart(16),
    `${failed} failed`.padStart(11),
    fault ?? "",
  ];
  console.log(cells.join("  ").trimEnd());
}

interface Options {
  readonly schedule: Schedule;
  /** The command that repeats the same faults. */
  readonly again: string;
  /** The path of the report. */
  readonly report: string;
  /** The names of the violations to inject. */
  readonly injected: readonly string[];
  /** Further flags of every node. */
  readonly nodeArgs: readonly string[];
}

function readOptions(): Options {
  try {
    const text = { type: "string" } as const;
    const { values, positionals } = parseArgs({
      options: {
        scenario: text,
        seed: text,
        seconds: text,
        save: text,
        replay: text,
        report: text,
        storage: text,
        "peer-transport": text,
        "inject-violation": { type: "boolean", default: false },
      },
      allowPositionals: true,
    });
    const injected = checkersOf(values["inject-violation"], positionals);
    const { schedule, again } = scheduleOf(values);
    const report = values.report ?? join(root, "campaigns", `stress-${schedule.seed}.html`);
    checkChoice("--storage", values.storage, DISK_ENGINES);
    checkChoice("--peer-transport", values["peer-transport"], PEER_TRANSPORTS);
    const nodeArgs = (["storage", "peer-transport"] as const).flatMap((name) => {
      const value = values[name];
      return value === undefined ? [] : [`--${name}`, value];
    });
    return { schedule, again: [again, ...nodeArgs].join(" "), report, injected, nodeArgs };
  } catch (error) {
    return exitWithUsageError(messageOf(error));
  }
}

function scheduleOf(
  values: {
    readonly [name in "scenario" | "seed" | "seconds" | "save" | "replay"]?: string | undefined;
  },
): Pick<Options, "schedule" | "again"> {
  const { scenario = "random", save, replay } = values;
  if (replay !== undefined) {
    const other = (["scenario", "seed", "seconds", "save"] as const).find((name) => values[name]);
    if (other !== undefined) {
      throw new RangeError(`--${other} cannot be combined with --replay: edit the file instead`);
    }
    const schedule = readSchedule(readFileSync(replay, "utf8"));
    return { schedule, again: `npm run stress -- --replay ${replay}` };
  }
  const seed = wholeNumber("--seed", values.seed ?? String(Date.now() % 1_000_000));
  const seconds = wholeNumber("--seconds", values.seconds ?? "60");
  const schedule = drawSchedule(scenario, seed, seconds);
  if (save !== undefined) writeFileSync(save, `${JSON.stringify(schedule, undefined, 2)}\n`);
  const again = `npm run stress -- --scenario ${scenario} --seed ${seed} --seconds ${seconds}`;
  return { schedule, again };
}

/** Returns the checkers to inject violations for. If none is named, returns all of them. */
function checkersOf(isInjected: boolean, names: readonly string[]): readonly string[] {
  const unknown = names.find((name) => !isInjected || !INJECTIONS.includes(name));
  if (unknown !== undefined) {
    throw new RangeError(
      isInjected
        ? `--inject-violation ${unknown} is not one of ${INJECTIONS.join(", ")}`
        : `unexpected argument ${unknown}`,
    );
  }
  return isInjected && names.length === 0 ? INJECTIONS : names;
}

function wholeNumber(name: string, value: string): number {
  if (!/^\d{1,9}$/.test(value)) throw new RangeError(`${name} ${value} is not a whole number`);
  return Number(value);
}
