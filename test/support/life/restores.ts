/** Reads archives as an operator does who gives up the ledger's latest orders only if refused. */
import { OracleError } from "../../../src/lib/base/errors.ts";
import type { ApplicationBackup } from "../../../src/recovery/restore-application.ts";
import type { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { restoreFreshest } from "../disk/archives.ts";
import { HandWrittenLedger } from "../hand-written-ledger.ts";
import type { ReadTable } from "./model.ts";
import { LEDGER } from "./releases.ts";

export type Restored = Awaited<ReturnType<typeof restore>>;

/** @param readFile returns a new copy of a backup file, because a restore modifies it */
export async function restore(
  disks: readonly FaultyDisk[],
  until?: Date | string,
  readFile?: () => ApplicationBackup,
) {
  const attempt = (acceptOutdated: readonly string[]) =>
    restoreFreshest(disks, until, { backup: readFile?.(), acceptOutdated });
  let isLossAccepted = false;
  const restored = await attempt([]).catch((error: unknown) => {
    if (!(error instanceof OracleError && error.code === "TSO_INVALID_ARGUMENT")) throw error;
    isLossAccepted = true;
    return attempt([LEDGER]);
  });
  const ledger = new HandWrittenLedger();
  const sink = ledger.stage();
  const chunks = restored.application.machines.get(LEDGER)?.capture().chunks() ?? [];
  for await (const chunk of chunks) await sink.write(chunk);
  (await sink.finish()).install();
  return { ...restored, isLossAccepted, readTable: addLedger(restored.readTable, ledger) };
}

/** Presents the orders of the hand-written machine as its table `log`. */
export function addLedger(readTable: ReadTable, ledger: HandWrittenLedger | undefined): ReadTable {
  return (machine, table) => {
    if (machine !== LEDGER) return readTable(machine, table);
    const orders = table === "log" ? [...(ledger?.numbers ?? [])] : [];
    return new Map(orders.map(([id, number]) => [Number(id), BigInt(number)]));
  };
}
