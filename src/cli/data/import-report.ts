/** The report of an `import` that has raised its source. */
import type { Imported } from "../../recovery/import.ts";
import type { Restored } from "../../recovery/plan.ts";
import {
  buildRestoreReport,
  describeApplicationRestore,
  describeFile,
  type Procedure,
  type RestoreReport,
} from "../../recovery/report.ts";
import type { StateLocation } from "../../recovery/state/location.ts";
import { describeLocation } from "./transfer-report.ts";

/** @param source the name of the file */
export function buildImportReport(
  source: string,
  location: StateLocation,
  imported: Imported,
  restored: Restored,
): RestoreReport {
  const { changes, machines } = imported;
  const goOn = changes.filter((change) => change.type === "sequence");
  const procedure =
    machines === undefined
      ? describeOracleRestore(describeFile(source, restored.exportedAtMs), location, imported)
      : describeApplicationRestore(restored, describeLocation(location), machines);
  const report = buildRestoreReport(restored, "the backup", { ...procedure, sequences: goOn });
  const unraised = restored.unlisted.filter(({ isSkipped }) => !isSkipped).map(({ key }) => key);
  return { ...report, value: { ...report.value, unraised, goOn, machines } };
}

function describeOracleRestore(
  source: string,
  location: StateLocation,
  { needsNewClients }: Imported,
): Procedure {
  const start = ["store" in location ? "start the servers" : "start a server on this directory"];
  if ("store" in location) {
    start.push(
      `restart all clients, unless they have only ever used servers on ${location.store.kind}: they may have cached higher epochs`,
    );
  } else if (needsNewClients === true) {
    start.push("restart all clients: they may have cached higher epochs");
  }
  return {
    headline: `restored ${source} into ${describeLocation(location)}`,
    stop: ["make sure that no server starts on the old data: it would issue the same numbers"],
    start,
  };
}
