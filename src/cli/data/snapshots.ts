/** `tsoracle snapshot inspect`: verifies snapshots and exported files, and shows what they hold. */
import type { Command } from "commander";
import { CliError, EXIT } from "../io/exit-codes.ts";
import { print } from "../io/print.ts";

export function addSnapshots(program: Command): void {
  program
    .command("snapshot")
    .description("verify snapshots")
    .command("inspect")
    .description(
      "verify a snapshot, an exported file, or all snapshots of a stopped node; changes nothing",
    )
    .argument("<path>", "a file, or the directory of a stopped node of a cluster")
    .option("--json", "print JSON")
    .action(async (path: string, flags: { readonly json?: boolean }) => {
      const { inspectSnapshots } = await import("./snapshot-report.ts");
      const { report, lines, fault } = await inspectSnapshots(path);
      await print(flags, { path, ...report }, lines);
      if (fault !== undefined) throw new CliError(EXIT.failed, fault);
    });
}
