/**
 * Answers the retry of a claimed call that is refused, for example because its schema has become
 * stricter. The refusal would tell the caller that the first call had no effect.
 */
import type { CallLimits } from "../../client/limits.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { type Claim, ClaimDraft, parseClaim } from "../../machine/claims.ts";
import type { Call } from "../../machine/entries.ts";
import { claimOf } from "../../machine/features.ts";
import type { CallResult } from "../../machine/sessions/call-sessions.ts";
import { CLAIMS_TABLE } from "../../machine/tables/catalog.ts";
import type { DefinedMachine } from "../replica/defined-machine.ts";
import type { Reads } from "./reads.ts";

export interface Recalling {
  readonly machine: DefinedMachine;
  readonly reads: Reads;
}

const refusedClaims = new WeakMap<OracleError, Claim | undefined>();

/** Records that `error` refuses a call with these digests, and returns it. */
export function markRefused(error: unknown, digests: string): unknown {
  if (error instanceof OracleError) refusedClaims.set(error, parseClaim(digests));
  return error;
}

/**
 * Returns the encoded result that the claim of a refused call has stored, or else the call's error.
 * @throws OracleError as a read
 */
export async function recallResult(
  error: OracleError,
  { machine, reads }: Recalling,
  limits: CallLimits,
): Promise<Uint8Array | OracleError> {
  const claim = refusedClaims.get(error);
  if (claim === undefined) return error;
  const find = () => findStored(machine, claim);
  const result = await reads.until(find, () => true, limits);
  if (result?.type === "failed") return new OracleError(result.code, result.detail);
  return result?.value ?? error;
}

/** A session without room stores a refusal even for a retry, whose result the claim still has. */
export function recallIfOverloaded(
  machine: DefinedMachine,
  { command }: Call,
  result: CallResult | undefined,
): CallResult | undefined {
  if (result?.type !== "failed" || result.code !== "TSO_OVERLOADED") return result;
  const claim = parseClaim(claimOf(command) ?? "");
  return (claim && findStored(machine, claim)) ?? result;
}

function findStored({ state }: DefinedMachine, claim: Claim): CallResult | undefined {
  return new ClaimDraft(state.tables.get(CLAIMS_TABLE)).findResult(claim);
}
