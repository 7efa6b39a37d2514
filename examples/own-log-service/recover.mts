/**
 * Recovers from a backup or a snapshot, into the empty storage that settings.mts names.
 *
 *     node recover.mts FILE NEXT_INVOICE
 */
import { readFile } from "node:fs/promises";
import { recoverHostLog } from "tsoracle";
import { embedMachines } from "tsoracle/app";
import { ledger } from "./billing.mts";
import { backend } from "./settings.mts";

const [file, next] = process.argv.slice(2);
if (!file || !next) throw new Error("usage: recover.mts FILE NEXT_INVOICE");
const { machine, oracle } = embedMachines({ ledger });
const snapshot = await readFile(file);
const sequences = { invoices: BigInt(next) };
const { report } = await recoverHostLog({ backend, machine, oracle, snapshot, sequences });
console.log(report.join("\n"));
await backend.close();
