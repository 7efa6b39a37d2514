/** Creates the state of a new oracle in etcd or PostgreSQL, for `tsoracle init`. */
import { OracleError } from "../../lib/base/errors.ts";
import { createInitialisedError, formatName } from "../../lib/base/first-start.ts";
import type { OracleChange } from "../../oracle/rules/state.ts";
import { type StoreLocation, withStore } from "./store.ts";

/** @throws OracleError TSO_WRONG_FORMAT if the location has a state, or any part of one */
export async function initStore(location: StoreLocation, highWater: number): Promise<void> {
  const changes: OracleChange[] = highWater > 0 ? [{ type: "high-water", highWater }] : [];
  const created = await withStore(location, (store) => store.create(changes));
  if (created === "created") return;
  const name = formatName(location.name);
  if (created === "importing") {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `an import into ${name} is in progress or was interrupted: let it finish, or run it again. Nothing was changed`,
    );
  }
  throw createInitialisedError(
    name,
    "If its servers do not serve, run `tsoracle doctor` with the same options",
  );
}
