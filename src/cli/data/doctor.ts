/** `tsoracle doctor` and `snapshot inspect`: read-only commands that verify stored data. */
import type { Command } from "commander";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import type { StateLocation } from "../../recovery/state/location.ts";
import { print } from "../io/print.ts";
import {
  addLocationOptions,
  type LocationFlags,
  resolveExistingLocation,
} from "../options/location.ts";
import type { Inspection } from "./doctor-report.ts";

interface DoctorFlags extends LocationFlags {
  readonly json?: boolean;
}

export function addDoctor(program: Command): void {
  const command = program
    .command("doctor")
    .description(
      "verify and summarise the data of a stopped node, or the state in etcd or PostgreSQL (read-only)",
    );
  addLocationOptions(command, "data directory of a stopped single server or cluster node")
    .option("--json", "print JSON")
    .action(async (flags: DoctorFlags) => {
      const location = await resolveExistingLocation(command);
      const { report, lines, fault } = await inspect(location);
      const named = "directory" in location ? location : {};
      const verdict =
        fault === undefined ? ["ok: every record can be read; nothing was changed"] : [];
      await print(flags, { ...named, ...report }, [...rows({ ...named, ...lines }), ...verdict]);
      if (fault !== undefined) throw new ExitError(EXIT.failed, fault);
    });
}

async function inspect(location: StateLocation): Promise<Inspection> {
  if ("store" in location) {
    const { inspectStore } = await import("./store-report.ts");
    return inspectStore(location.store);
  }
  const { inspectNode } = await import("./doctor-report.ts");
  return inspectNode(location.directory);
}

function rows(lines: Readonly<Record<string, string>>): readonly string[] {
  return Object.entries(lines).map(([name, value]) => `${name.padEnd(12)} ${value}`);
}

export function addSnapshots(program: Command): void {
  program
    .command("snapshot")
    .description("verify snapshots")
    .command("inspect")
    .description(
      "verify a snapshot, an export, a backup, or all snapshots of a stopped node (read-only)",
    )
    .argument("<path>", "a file, or the data directory of a stopped cluster node")
    .option("--json", "print JSON")
    .action(async (path: string, flags: { readonly json?: boolean }) => {
      const { inspectSnapshots } = await import("./snapshot-report.ts");
      const { report, lines, fault } = await inspectSnapshots(path);
      await print(flags, { path, ...report }, lines);
      if (fault !== undefined) throw new ExitError(EXIT.failed, fault);
    });
}
