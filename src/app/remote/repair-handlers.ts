/** Runs the reverts, corrections and removals of consumers that arrive at the client port. */
import { inspect } from "node:util";
import { invalidOption, OracleError } from "../../lib/base/errors.ts";
import type {
  CorrectRequest,
  CorrectResult,
  RemoveConsumerRequest,
  RemoveConsumerResult,
  RevertRequest,
  RevertResult,
} from "../../lib/gen/tsoracle/node/v1/node.ts";
import { isLoopback } from "../../lib/net/loopback.ts";
import { encodeValue } from "../../machine/encoding/values.ts";
import { formatValue } from "../../machine/json/format.ts";
import { parseValue } from "../../machine/json/parse.ts";
import type { User } from "../../server/access/user.ts";
import type { ListenOptions } from "../../server/server.ts";
import type { RepairHandlers } from "../../server/shared/options.ts";
import type { Corrections } from "../revert/corrections.ts";
import type { RepairableMachine } from "../revert/repair.ts";
import type { Reverts } from "../revert/reverts.ts";
import { nameUser } from "./exposed.ts";

interface ConsumingApplication {
  /** Returns whether the consumer existed. */
  removeConsumer(machine: string, name: string): Promise<boolean>;
}

/** A running application, as the handlers use it. */
export interface RepairableApplication extends ConsumingApplication {
  readonly reverts: Reverts;
  readonly corrections: Corrections;
  /** @throws OracleError TSO_INVALID_ARGUMENT if no defined machine has this name */
  findMachine(name: string): RepairableMachine;
}

export interface RepairOptions {
  readonly archive?: unknown;
  readonly allowRemoteCorrections?: boolean | undefined;
  readonly access?: unknown;
  readonly oracle?: Omit<ListenOptions, "tls"> | undefined;
}

type Repair<Application, Request, Result> = (
  application: Application,
  request: Request,
  user: string | undefined,
) => Promise<Result>;

/** @throws OracleError TSO_INVALID_OPTION if other hosts could correct rows without a right */
export function checkRemoteCorrections(options: RepairOptions): void {
  const { allowRemoteCorrections: isAllowed = false, access, oracle } = options;
  if (typeof isAllowed !== "boolean") {
    throw invalidOption(`allowRemoteCorrections is ${inspect(isAllowed)}, but must be a boolean`);
  }
  if (!isAllowed || access !== undefined) return;
  if (oracle?.listen === undefined || isLoopback(oracle.listen)) return;
  throw invalidOption(
    `every caller of ${oracle.listen} could overwrite any row: allowRemoteCorrections (--allow-remote-corrections) needs access (--access), with a user who has the right admin`,
  );
}

/** @param findApplication returns undefined while the node is starting */
export function createRepairHandlers(
  { archive, allowRemoteCorrections }: RepairOptions,
  findApplication: () => RepairableApplication | undefined,
): RepairHandlers {
  return {
    revert: archive === undefined ? undefined : toHandler(findApplication, revert),
    correct: allowRemoteCorrections === true ? toHandler(findApplication, correct) : undefined,
    removeConsumer: toHandler(findApplication, removeConsumer),
  };
}

/** Embedded machines have neither reverts nor corrections. */
export function createEmbeddedHandlers(
  findApplication: () => ConsumingApplication | undefined,
): RepairHandlers {
  const handler = toHandler(findApplication, removeConsumer);
  return { revert: undefined, correct: undefined, removeConsumer: handler };
}

function toHandler<Application, Request, Result>(
  findApplication: () => Application | undefined,
  repair: Repair<Application, Request, Result>,
) {
  return async (request: Request, user: User) => {
    try {
      const application = findApplication();
      if (application === undefined) throw new OracleError("TSO_NO_LEADER", "the node is starting");
      return { result: await repair(application, request, nameUser({ user })), failure: undefined };
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      const { code, detail, refusal } = error;
      return { result: undefined, failure: { code, detail, refusal: refusal?.code ?? "" } };
    }
  };
}

async function removeConsumer(
  application: ConsumingApplication,
  { machine, consumer }: RemoveConsumerRequest,
): Promise<RemoveConsumerResult> {
  return { existed: await application.removeConsumer(machine, consumer) };
}

/** Reverts a command. The request cannot name an archive, so only the node's own is read. */
async function revert(
  application: RepairableApplication,
  { machine, cursor, deadlineMs, reason, ...switches }: RevertRequest,
  user: string | undefined,
): Promise<RevertResult> {
  const hosted = application.findMachine(machine);
  const options = { ...switches, deadlineMs: deadlineMs || undefined, reason: reason || undefined };
  const { time, ...result } = await application.reverts.revert(hosted, cursor, options, user);
  const conflicts = result.conflicts.map((each) => ({
    ...each,
    key: encodeValue("a key", each.key),
  }));
  return { ...result, timeMs: BigInt(time.getTime()), conflicts, numbers: [...result.numbers] };
}

async function correct(
  application: RepairableApplication,
  { machine, rowsJson, deadlineMs, reason, ...switches }: CorrectRequest,
  user: string | undefined,
): Promise<CorrectResult> {
  const hosted = application.findMachine(machine);
  const options = { ...switches, deadlineMs: deadlineMs || undefined, reason: reason || undefined };
  const given = parseValue("rows_json", rowsJson);
  const { rows, cursor = "" } = await application.corrections.correct(hosted, given, options, user);
  return { rowsJson: formatValue(rows), cursor };
}
