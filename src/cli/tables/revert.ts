/** `tsoracle tables revert`, which undoes one command of a running application. */
import type { Command } from "commander";
import { ERROR_OUTCOMES, type ErrorCode, OracleError } from "../../base/errors.ts";
import { EXIT, ExitError } from "../../base/exit-codes.ts";
import { counted, isoTime } from "../../format.ts";
import type { RevertRequest, RevertResult } from "../../gen/tsoracle/node/v1/node.ts";
import { Status } from "../../grpc/core/status.ts";
import { formatColumns } from "../io/columns.ts";
import { exitCodeOfStatus } from "../io/exit-codes.ts";
import { print } from "../io/print.ts";
import {
  addConnectionOptions,
  type ConnectionFlags,
  errorOfCall,
  readCredentials,
} from "../remote/connection.ts";

const HELP = `
The revert runs on the first of --endpoints that keeps an archive, and needs the
right \`admin\`. Here, --timeout limits the whole revert. It continues if this
command is interrupted, and is safe to repeat.

Example:
  tsoracle tables revert ledger 000000000004711-5c1f09ab --dry-run`;

/** A node must answer within this time before it is sent the revert, in ms. */
const PROBE_MS = 5_000;
/** The node reports how far it has come at its deadline, so the command waits this much longer. */
const GRACE_MS = 5_000;

interface RevertFlags extends ConnectionFlags {
  readonly dryRun?: boolean;
  readonly skipConflicts?: boolean;
  readonly acceptGaps?: boolean;
}

export function addRevert(tables: Command): void {
  const command = tables
    .command("revert")
    .description("undo one command of a running application, and keep the later ones")
    .argument("<machine>", "name of the machine")
    .argument("<cursor>", "cursor of the command's change")
    .option("--dry-run", "report what would be restored, and write nothing")
    .option("--skip-conflicts", "leave the rows that are in conflict, and restore the others")
    .option("--accept-gaps", "revert a command that took numbers, which become gaps")
    .addHelpText("after", HELP)
    .action(revert);
  addConnectionOptions(command, { timeoutMs: 600_000 });
}

async function revert(machine: string, cursor: string, flags: RevertFlags): Promise<void> {
  const { dryRun = false, skipConflicts = false, acceptGaps = false, timeout: deadlineMs } = flags;
  const request = { machine, cursor, dryRun, skipConflicts, acceptGaps, deadlineMs };
  const { timeMs, ...result } = await sendToArchiver(request, flags);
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

/** Tries the next endpoint only if this one has certainly not begun. */
async function sendToArchiver(
  request: RevertRequest,
  flags: ConnectionFlags,
): Promise<RevertResult> {
  const { callNode, describeFailure, fetchStatus } = await import("../remote/leader-calls.ts");
  const credentials = await readCredentials(flags);
  const timeoutMs = flags.timeout + GRACE_MS;
  const problems: string[] = [];
  for (const endpoint of flags.endpoints) {
    const probe = await fetchStatus(endpoint, credentials, Math.min(flags.timeout, PROBE_MS));
    if (probe.type === "unreachable") {
      problems.push(`${endpoint}: ${probe.problem}`);
      continue;
    }
    const reply = await callNode({ endpoint, credentials, timeoutMs }, "revert", request);
    if (reply.type === "answer") {
      const { result, failure } = reply.value;
      if (result !== undefined) return result;
      if (failure !== undefined) {
        const code = isErrorCode(failure.code) ? failure.code : "TSO_OUTCOME_UNKNOWN";
        throw errorOfCall(new OracleError(code, failure.detail), [endpoint]);
      }
      problems.push(`${endpoint} is not an application's node with the option archive`);
    } else if (reply.type === "status" && reply.code === Status.UNIMPLEMENTED) {
      problems.push(`${endpoint} runs a release of tsoracle that cannot revert`);
    } else {
      const problem = `${endpoint}: ${describeFailure(reply, timeoutMs)}`;
      const mayHaveRun =
        reply.type === "status" ? exitCodeOfStatus(reply.code, true) === EXIT.unknown : reply.sent;
      if (mayHaveRun && !request.dryRun) {
        const advice = "The revert may have taken effect, and is safe to repeat";
        throw new ExitError(EXIT.unknown, `${problem}. ${advice}`);
      }
      problems.push(problem);
    }
  }
  throw new ExitError(EXIT.notApplied, `nothing was reverted: ${problems.join("; ")}`);
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(ERROR_OUTCOMES, code);
}
