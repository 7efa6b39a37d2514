/** The interface through which remote calls reach a running machine. */

import type { CallLimits } from "../../client/limits.ts";
import type { OracleError } from "../../lib/base/errors.ts";
import type { Call } from "../../machine/entries.ts";
import type { Failure } from "../../machine/sessions/call-sessions.ts";
import type { SessionInput } from "../../machine/sessions/client-draft.ts";
import type { PendingCalls } from "../calls/calls.ts";
import type { ClientBatches } from "../calls/client-batches.ts";
import type { CommandMeter } from "../calls/command-meter.ts";
import type { CallAttributes } from "../calls/inputs.ts";
import type { Queries } from "../calls/queries.ts";
import type { Recalling } from "../calls/refused-retries.ts";
import type { RequestCode } from "../calls/request-code.ts";

export interface CallableMachine extends Recalling {
  readonly queries: Queries;
  readonly requestCode: RequestCode;
  readonly calls: Pick<PendingCalls, "call">;
  readonly clientBatches: ClientBatches;
  /** Returns the meter of a command, or undefined if this release does not define the command. */
  meterOf(command: string): CommandMeter | undefined;
  /**
   * Validates and encodes a call.
   * @throws OracleError TSO_INVALID_ARGUMENT, or TSO_NOT_ACTIVE if a member lacks the machine
   */
  prepare(command: string, input: unknown, attributes: CallAttributes): Omit<Call, "serial">;
  /** Opens or ends client sessions. @throws OracleError TSO_NOT_ACTIVE, or as a call */
  changeSessions(input: SessionInput, limits: CallLimits): Promise<unknown>;
  /** Converts the stored failure of a call to the error that its caller receives. */
  toError(call: Call, failure: Failure): OracleError;
}
