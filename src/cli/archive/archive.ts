/** The `archive` commands, and the options with which other commands read an archive. */
import { type Command, Option } from "commander";
import { parseDurationBetween } from "../options/values.ts";
import type { VerifyFlags } from "./verify.ts";

const VERIFY_HELP = `
The command reads every base backup and applies its changes in memory, as a
restore would. It writes nothing, and can run while a node keeps the archive.

It exits with 1 if any part of the archive cannot be restored, even an old one,
or if the archive is further behind than --max-lag. A file that a restore does
not need is only a warning.`;

export function addArchive(program: Command): void {
  program
    .command("archive")
    .description("check the archive of an application")
    .command("verify")
    .description("check that an archive can be restored, and print the times that it covers")
    .argument("<dir>", "directory of the archive")
    .option("--backup <file>", "the backup that an archive of node.archive continues")
    .option(
      "--max-lag <time>",
      "fail if the newest moment that can be restored is older than this",
      // An idle node records its progress every 10 s.
      parseDurationBetween("15s", "365d"),
    )
    .option("--json", "print JSON")
    .addHelpText("after", VERIFY_HELP)
    .action(async (root: string, flags: VerifyFlags) =>
      (await import("./verify.ts")).verifyArchive(root, flags),
    );
}

export function createUntilOption(): Option {
  return new Option(
    "--until <point>",
    "stop in the archive at a time with its zone, or before the change with this cursor",
  );
}
