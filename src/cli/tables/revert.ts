/** `tsoracle tables revert`, which undoes one command of a running application. */
import type { Command } from "commander";
import { counted, isoTime } from "../../lib/platform/format.ts";
import { formatColumns } from "../io/columns.ts";
import { print } from "../io/print.ts";
import { addConnectionOptions, type ConnectionFlags } from "../remote/connection.ts";

const HELP = `
The revert runs on the first of --endpoints whose archive has the command and
all later changes, and needs the right \`admin\`. Here, --timeout limits the whole
revert on one node. It continues if this command is interrupted. A repeat
restores only the rows that are still missing.

Example:
  tsoracle tables revert ledger 000000000004711-5c1f09ab --dry-run`;

interface RevertFlags extends ConnectionFlags {
  readonly dryRun?: boolean;
  readonly skipConflicts?: boolean;
  readonly acceptGaps?: boolean;
  readonly reason?: string;
}

export function addRevert(tables: Command): void {
  const command = tables
    .command("revert")
    .description("undo one command of a running application, and keep the later ones")
    .argument("<machine>", "name of the machine")
    .argument("<cursor>", "cursor of the command's change")
    .option("--dry-run", "report what would be restored, and write nothing")
    .option("--reason <text>", "explanation to store with the change")
    .option("--skip-conflicts", "leave the rows that are in conflict, and restore the others")
    .option("--accept-gaps", "revert a command that took numbers, which become gaps")
    .addHelpText("after", HELP)
    .action(revert);
  addConnectionOptions(command, { timeoutMs: 600_000 });
}

async function revert(machine: string, cursor: string, flags: RevertFlags): Promise<void> {
  const { dryRun = false, skipConflicts = false, acceptGaps = false, timeout: deadlineMs } = flags;
  const { sendRepair } = await import("./send-repair.ts");
  const reason = flags.reason ?? "";
  const request = { machine, cursor, reason, dryRun, skipConflicts, acceptGaps, deadlineMs };
  const { timeMs, ...result } = await sendRepair("revert", request, flags);
  const { decodeKey } = await import("../../machine/tables/keys.ts");
  const { formatValue } = await import("../../machine/json/format.ts");
  const { command, restored, alreadyRestored, conflictCount, numbers } = result;
  const time = isoTime(Number(timeMs));
  const conflicts = result.conflicts.map((each) => ({
    ...each,
    key: formatValue(decodeKey(each.table, each.key)),
  }));
  const lines = [
    `${dryRun ? "would restore" : "restored"} ${counted(restored, "row")} of ${command} at ${time}; ${alreadyRestored} already restored, ${conflictCount} in conflict`,
    ...numbers.map(({ key, start, count }) => `it took ${count} from ${start} of ${key}`),
  ];
  if (conflictCount > 0) {
    const cells = conflicts.map(({ table, key, reason }) => [table, key, reason]);
    lines.push(...formatColumns(["TABLE", "KEY", "REASON"], cells));
  }
  if (conflictCount > conflicts.length) lines.push(`and ${conflictCount - conflicts.length} more`);
  if (conflictCount > 0 && !skipConflicts) lines.push("the revert needs --skip-conflicts");
  if (numbers.length > 0 && !acceptGaps) lines.push("the revert needs --accept-gaps");
  const parsed = conflicts.map((each) => ({ ...each, key: JSON.parse(each.key) }));
  await print(flags, { ...result, time, conflicts: parsed }, lines);
}
