/**
 * Imports a stopped state into a server or cluster that runs, and has granted nothing yet: each
 * sequence begins with its next value. Timestamps need no change once the clock has passed those of
 * the old server. A run that is cut off can be repeated.
 */

import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import { isoTime } from "../../format.ts";
import type { OracleTables } from "../../oracle/rules/state.ts";
import { physicalMsOf } from "../../oracle/rules/timestamp.ts";
import { readImportable } from "../../recovery/import.ts";
import { inputName, openImport } from "../io/input-files.ts";
import { stderrReporter } from "../io/progress.ts";
import { type ConnectionFlags, withClient } from "../remote/connection.ts";
import { withLeader } from "../remote/leader-calls.ts";
import { type BatchResult, initSequences } from "../remote/sequences.ts";

const NEW_CLUSTER =
  "Import it into a new directory instead (--data-dir), and begin the cluster with `tsoracle serve paxos --move-from`";

/** @throws ExitError if the state cannot be taken over as it is; nothing is changed then */
export async function importIntoRunning(
  path: string,
  flags: ConnectionFlags,
): Promise<BatchResult> {
  const { tables, backup } = await readImportable(await openImport(path), stderrReporter);
  const file = inputName(path);
  if (backup !== undefined)
    throw usageError(`${file} is a backup, which a running server cannot take. ${NEW_CLUSTER}`);
  checkClaims(file, tables);
  checkLeases(file, tables);
  await checkTimestamps(tables, flags);
  const lines = [...tables.sequences()].map(([key, { next }], at) => ({ line: at + 1, key, next }));
  return withLeader(flags, (calls) => initSequences(calls, file, lines));
}

/** Without its claim, or the record that it was forgotten, an order gets a second number. */
function checkClaims(file: string, { claims: { count, forgottenMs } }: OracleTables): void {
  if (count === 0 && forgottenMs === 0) return;
  const has =
    count > 0 ? `${count} claims` : `a record of claims forgotten through ${isoTime(forgottenMs)}`;
  throw new ExitError(
    EXIT.notApplied,
    `${file} has ${has}, which a running server cannot take over: a repeated claim would get a second number. ${NEW_CLUSTER}. Nothing was changed`,
  );
}

/** Their holders may still stamp records with times that this server would call final. */
function checkLeases(file: string, tables: OracleTables): void {
  if (tables.leaseCount === 0) return;
  const last = [...tables.leases()].reduce((ms, { expiresAtMs }) => Math.max(ms, expiresAtMs), 0);
  throw new ExitError(
    EXIT.notApplied,
    `${file} has ${tables.leaseCount} leases, which a running server cannot take over. ${NEW_CLUSTER}. ` +
      `Leases of the original tsoracle end by the clock: you can also repeat this after ${isoTime(last)}`,
  );
}

/** @throws ExitError unless all later timestamps, and hints with epochs, are above the old ones */
async function checkTimestamps(
  { highWater, fence }: OracleTables,
  flags: ConnectionFlags,
): Promise<void> {
  await withClient(flags, async (client) => {
    const granted = physicalMsOf(await client.getTs());
    if (granted <= highWater)
      throw new ExitError(
        EXIT.notApplied,
        `the old server has reserved timestamps through ${isoTime(highWater)}, and ${flags.endpoints.join(", ")} ` +
          `is at ${isoTime(granted)}: repeat this after that time, and start no client before. Nothing was changed`,
      );
    if ((client.epoch ?? 0n) <= fence)
      throw new ExitError(
        EXIT.notApplied,
        `clients of the old cluster remember higher epochs than that of ${flags.endpoints.join(", ")}. ${NEW_CLUSTER}`,
      );
  });
}
