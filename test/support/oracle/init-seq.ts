import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { OracleTables } from "../../../src/oracle/rules/state.ts";

/** Returns the type of the outcome that `initSeq` would have, without changing the state. */
export function initSeq(state: OracleTables, key: string, first: bigint): string {
  const transaction = new OracleMachine(state).begin({ epoch: state.fence });
  const { type } = transaction.apply({ type: "sequence-init", key, first });
  transaction.abandon();
  return type;
}
