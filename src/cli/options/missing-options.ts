/**
 * Options for a state that lacks what was granted last: that of a disk which is left of a cluster,
 * or a backup.
 */
import { type Command, Option } from "commander";
import type { GrantedSince } from "../../recovery/plan.ts";
import { readSequenceFile } from "../io/input-files.ts";
import { option } from "./config.ts";
import { parseDurationBetween, parseU64, parseWhole } from "./values.ts";

export interface MissingFlags extends Omit<GrantedSince, "list"> {
  readonly sequences?: string;
}

export function addMissingOptions(command: Command): Command {
  return command
    .option("--sequences <file>", "the next values of sequences, or - for standard input")
    .option(
      "--allow-similar-keys",
      "accept new keys in the list that differ from stored ones only in spelling",
    )
    .addOption(
      new Option("--skip <n>", "how many values of each sequence are left out").argParser(
        parseWhole(1, Number.MAX_SAFE_INTEGER),
      ),
    )
    .addOption(
      new Option(
        "--above <timestamp>",
        "the highest timestamp that is known to have been granted",
      ).argParser(parseU64),
    )
    .addOption(
      option("--lease-ttl-ceiling <time>", "that of the nodes, if it was higher")
        .argParser(parseDurationBetween("1ms", "365d"))
        .default(300_000, "300s"),
    )
    .addOption(
      option("--window-ahead <time>", "that of the nodes, if it was higher")
        .argParser(parseDurationBetween("1ms", "1h"))
        .default(3_000, "3s"),
    );
}

/** @throws ExitError for wrong usage if the list cannot be read. */
export async function readGrantedSince(flags: MissingFlags): Promise<GrantedSince> {
  const { sequences } = flags;
  return {
    ...flags,
    list: sequences === undefined ? undefined : await readSequenceFile(sequences),
  };
}
