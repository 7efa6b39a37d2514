/**
 * Recovers the state of service.ts after its log has lost entries. Follow the steps in
 * docs/operations/own-log-recovery.md. It takes the flags of connect.ts, and these:
 *
 *     --snapshots NAME            the new, empty snapshot store
 *     --old-snapshots NAME        the storage that the service has used, or
 *     --backup FILE               a response of GET /backup
 *     --next-invoice N            one more than the highest invoice number in use
 *     --skip N                    the options of recoverHostLog with the same names
 *     --host-entries-from N
 *     --allow-outdated-snapshot
 *     --allow-unlisted-keys
 */
import { readFile } from "node:fs/promises";
import { parseArgs } from "node:util";
import { OracleError, recoverHostLog } from "tsoracle";
import { CONNECTION_FLAGS, connect } from "./connect.ts";
import { createMachines } from "./host.ts";
import { SEQUENCE } from "./ledger.ts";

const { values: flags } = parseArgs({
  options: {
    ...CONNECTION_FLAGS,
    "old-snapshots": { type: "string" },
    backup: { type: "string" },
    "next-invoice": { type: "string" },
    skip: { type: "string" },
    "host-entries-from": { type: "string" },
    "allow-outdated-snapshot": { type: "boolean" },
    "allow-unlisted-keys": { type: "boolean" },
  },
});
if (flags.snapshots === undefined || flags.snapshots === flags["old-snapshots"]) {
  fail(`--snapshots is ${flags.snapshots}, but must name a new, empty storage`);
}
const next = readInteger("next-invoice");

try {
  const { report } = await recoverHostLog({
    ...createMachines(),
    sequences: next === undefined ? undefined : { [SEQUENCE]: BigInt(next) },
    skip: readInteger("skip"),
    hostEntriesFrom: readInteger("host-entries-from"),
    allowOutdatedSnapshot: flags["allow-outdated-snapshot"],
    allowUnlistedKeys: flags["allow-unlisted-keys"],
    snapshot: await loadSnapshot(),
    backend: (await connect(flags)).backend,
  });
  console.log(report.join("\n"));
  console.log(`recovered: start every process with --snapshots ${flags.snapshots}, without --init`);
} catch (error) {
  if (!(error instanceof OracleError)) throw error;
  fail(error.message);
}
process.exit(); // The connections would keep the process running.

async function loadSnapshot(): Promise<Uint8Array> {
  const { backup, "old-snapshots": snapshots } = flags;
  if ((backup === undefined) === (snapshots === undefined)) {
    fail("pass either --old-snapshots or --backup");
  }
  if (backup !== undefined) return readFile(backup);
  const { backend } = await connect({ ...flags, snapshots });
  return (await backend.loadSnapshot()) ?? fail(`--old-snapshots ${snapshots} has no snapshot`);
}

/** `Number` alone would read the empty value of an unset shell variable as 0. */
function readInteger(name: "next-invoice" | "skip" | "host-entries-from"): number | undefined {
  const value = flags[name];
  if (value === undefined) return undefined;
  if (!/^\d{1,15}$/.test(value)) fail(`--${name} is "${value}", but must have 1 to 15 digits`);
  return Number(value);
}

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}
