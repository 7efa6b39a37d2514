/**
 * Saves the oracle and all tables in a new file. It joins as a further node that never leads.
 *
 *     node backup.mts NEW_FILE
 */
import { writeFile } from "node:fs/promises";
import { openHostLog } from "tsoracle";
import { embedMachines } from "tsoracle/app";
import { ledger } from "./billing.mts";
import { backend } from "./settings.mts";

const [file] = process.argv.slice(2);
if (!file) throw new Error("usage: backup.mts NEW_FILE");
const { machine } = embedMachines({ ledger });
const log = await openHostLog({ backend, machine, node: 100, electionTimeoutMs: Infinity });
await writeFile(file, await log.backup(), { flag: "wx", mode: 0o660, flush: true });
await log.close();
await backend.close();
