/** Deletes the cursor of a consumer that no node runs any more. */
import type { OracleClient } from "../../client/oracle-client.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { createBookkeepingRound, dropResult } from "../../machine/bookkeeping-round.ts";
import { listConsumers } from "../../machine/built-ins/cursors.ts";
import type { MachineState } from "../../machine/state.ts";
import { CONSUMERS_TABLE } from "../../machine/tables/catalog.ts";
import type { Serving } from "../../server/requests/serving.ts";
import type { Reads } from "../calls/reads.ts";
import { Appender, type AppenderParts } from "../leader/appender.ts";
import type { RetiredMachine } from "../replica/retired-machine.ts";
import { checkName } from "./options.ts";
import { createLeasedPlacement } from "./placement.ts";

interface RemovalParts {
  readonly machine: { readonly name: string; readonly state: Readonly<MachineState> };
  readonly reads: Reads;
  readonly deadlineMs: number;
}

interface RetiredParts extends RemovalParts, AppenderParts {
  readonly machine: RetiredMachine;
  readonly oracle: OracleClient;
  readonly serving: Serving;
}

/** The name of the rounds' session, which is not the ID of any disk, start or cluster. */
const SESSION = "removal";
/** A concurrent round of the erasure makes a round void. */
const ATTEMPTS = 5;

/**
 * Calls `remove` if the cursor exists, and returns whether it did.
 * @throws OracleError TSO_LEASE_HELD, or as a call
 */
export async function removeCursor(
  { machine, reads, deadlineMs }: RemovalParts,
  name: string,
  remove: () => Promise<unknown>,
): Promise<boolean> {
  checkName(name);
  const isStored = () => listConsumers(machine.state.tables).has(name);
  if (!(await reads.until(isStored, () => true, { deadlineMs, signal: undefined }))) return false;
  try {
    await remove();
    return true;
  } catch (cause) {
    if (!(cause instanceof OracleError) || cause.code !== "TSO_LEASE_HELD") throw cause;
    const detail = `a node still runs consumer ${name} of machine ${machine.name}: stop it on every node before you remove it`;
    throw new OracleError("TSO_LEASE_HELD", detail, { cause });
  }
}

/** Like `removeCursor`, on a leader that runs no commands of the machine. */
export function removeRetiredCursor(parts: RetiredParts, name: string): Promise<boolean> {
  const placement = createLeasedPlacement(parts.machine, parts);
  return removeCursor(parts, name, () => placement.runIfUnused(name, () => deleteRow(parts, name)));
}

async function deleteRow(parts: RetiredParts, key: string): Promise<void> {
  const { machine, serving } = parts;
  for (let attempt = 0; attempt < ATTEMPTS && serving.state.type === "serving"; attempt++) {
    const base = machine.state.revision;
    const writes = [{ table: CONSUMERS_TABLE, key, row: undefined }];
    const round = dropResult(createBookkeepingRound(SESSION, base, writes));
    await new Appender(machine, parts).append(round, { base, epoch: serving.state.epoch });
    if (!listConsumers(machine.state.tables).has(key)) return;
  }
  throw new OracleError(
    "TSO_OUTCOME_UNKNOWN",
    `the leader could not confirm the removal of consumer ${key} of machine ${machine.name}: repeat it`,
  );
}
