/**
 * `tsoracle doctor`: reads a stopped node's files as its next start would, or what etcd holds, and
 * reports it. It changes nothing.
 */
import type { Command } from "commander";
import { CliError, EXIT } from "../io/exit-codes.ts";
import { print } from "../io/print.ts";
import {
  addPlaceOptions,
  existingPlace,
  type PlaceFlags,
  type StatePlace,
} from "../options/place.ts";
import type { Inspection } from "./doctor-report.ts";

interface DoctorFlags extends PlaceFlags {
  readonly json?: boolean;
}

export function addDoctor(program: Command): void {
  const command = program
    .command("doctor")
    .description(
      "verify the files of a stopped node, or what etcd holds, and show it; changes nothing",
    );
  addPlaceOptions(command, "directory of a stopped node, single or of a cluster")
    .option("--json", "print JSON")
    .action(async (flags: DoctorFlags) => {
      const place = await existingPlace(command, flags);
      const { report, lines, fault } = await inspect(place);
      const named = "directory" in place ? place : {};
      const verdict =
        fault === undefined ? ["ok: every record can be read; nothing was changed"] : [];
      await print(flags, { ...named, ...report }, [...rows({ ...named, ...lines }), ...verdict]);
      if (fault !== undefined) throw new CliError(EXIT.failed, fault);
    });
}

async function inspect(place: StatePlace): Promise<Inspection> {
  if ("etcd" in place) {
    const { inspectEtcd } = await import("../../recovery/state/etcd.ts");
    return inspectEtcd(place.etcd);
  }
  const { inspectNode } = await import("./doctor-report.ts");
  return inspectNode(place.directory);
}

function rows(lines: Readonly<Record<string, string>>): readonly string[] {
  return Object.entries(lines).map(([name, value]) => `${name.padEnd(12)} ${value}`);
}
