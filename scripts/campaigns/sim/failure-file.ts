/** Writes and reads the file from which a failed run can be replayed. */
import { readFileSync, writeFileSync } from "node:fs";
import { messageOf } from "../../../src/lib/base/errors.ts";
import type { ClusterSettings, Profile } from "../../../src/testing/cluster/settings.ts";
import { exitWithUsageError } from "./options.ts";

export interface FailedRun {
  readonly seed: number;
  readonly profile: Profile;
  readonly settings: ClusterSettings;
}

/** @returns the name of the file, in the current folder */
export function writeFailureFile({ seed, profile, settings }: FailedRun, suffix = ""): string {
  const file = `sim-failure-${profile}-${seed}${suffix}.json`;
  writeFileSync(file, `${JSON.stringify({ seed, profile, settings }, undefined, 2)}\n`);
  return file;
}

/** Exits with 2 if the file is not a valid failure file. It may have been edited by hand. */
export function readFailureFile(file: string): FailedRun {
  let problem = "it lacks a seed, a profile or settings";
  try {
    const content: Partial<FailedRun> | null = JSON.parse(readFileSync(file, "utf8"));
    const { seed, profile, settings } = content ?? {};
    if (seed !== undefined && profile !== undefined && settings !== undefined) {
      return { seed, profile, settings };
    }
  } catch (error) {
    problem = messageOf(error);
  }
  return exitWithUsageError(`${file} is not the file of a failed run: ${problem}`);
}

/** Returns the commands that print and draw the run in a failure file. */
export function replayCommands(file: string): string {
  const replay = `npm run sim -- --replay ${file}`;
  return [
    `print its events: ${replay}`,
    `draw its events: ${replay} --html ${file.replace(/json$/, "html")}`,
  ].join("\n");
}
