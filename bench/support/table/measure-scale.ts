/** Times a consumer that catches up, or a restore, and prints JSON lines. */
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { median } from "../figures.ts";
import { print, type Settings } from "../rounds.ts";
import type { ScaleTask } from "../scale-node.ts";
import { startChild } from "../served.ts";
import type { ScaleRow } from "./scale-rows.ts";

export async function measureScale(
  { name: bench, work, commandsPerSecond }: ScaleRow,
  root: string,
  { seconds, rounds, nodeFlags }: Settings,
): Promise<void> {
  const commands = Math.ceil(commandsPerSecond * seconds);
  const directory = join(root, "node");
  const archive = join(root, "archive");
  const timesMs: number[] = [];
  const run = async (task: ScaleTask): Promise<void> => {
    const args = [JSON.stringify(task)];
    const child = await startChild<readonly number[]>({ script: "scale-node.ts", args, nodeFlags });
    await child.close();
    rmSync(directory, { recursive: true });
    for (const ms of child.first.map(Math.round)) {
      timesMs.push(ms);
      print({ line: "duration", bench, commands, round: timesMs.length, ms });
    }
  };
  mkdirSync(root);
  if (work !== "restore") {
    await run({ type: work, directory, commands, rounds });
  } else {
    await run({ type: "archive", directory, commands, archive });
    // Like a real restore, each one runs in a new process.
    while (timesMs.length < rounds) await run({ type: work, directory, commands, archive });
  }
  const medianMs = median(timesMs);
  print({
    line: "ratio",
    bench,
    over: "commands",
    commands,
    medianMs,
    lowestMs: Math.min(...timesMs),
    highestMs: Math.max(...timesMs),
    usPerCommand: Math.round((1000 * medianMs) / commands),
  });
}
