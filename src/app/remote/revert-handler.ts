/** Runs the reverts that arrive at the client port. They can read only the node's own archive. */
import { OracleError } from "../../base/errors.ts";
import { encodeValue } from "../../machine/encoding/values.ts";
import type { RevertHandler } from "../../server/shared/options.ts";
import type { RevertibleMachine, Reverts } from "../revert/reverts.ts";

/** A running application, as the handler uses it. */
export interface RevertibleApplication {
  readonly reverts: Reverts;
  /** @throws OracleError TSO_INVALID_ARGUMENT if no defined machine has this name */
  findMachine(name: string): RevertibleMachine;
}

/** @param findApplication returns undefined while the node is starting */
export function createRevertHandler(
  findApplication: () => RevertibleApplication | undefined,
): RevertHandler {
  return async ({ machine, cursor, deadlineMs, ...switches }) => {
    try {
      const application = findApplication();
      if (application === undefined) throw new OracleError("TSO_NO_LEADER", "the node is starting");
      const hosted = application.findMachine(machine);
      const options = { ...switches, deadlineMs: deadlineMs === 0 ? undefined : deadlineMs };
      const { time, ...result } = await application.reverts.revert(hosted, cursor, options);
      const conflicts = result.conflicts.map((each) => ({
        ...each,
        key: encodeValue("a key", each.key),
      }));
      const numbers = [...result.numbers];
      const timeMs = BigInt(time.getTime());
      return { result: { ...result, timeMs, conflicts, numbers }, failure: undefined };
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      return { result: undefined, failure: { code: error.code, detail: error.detail } };
    }
  };
}
