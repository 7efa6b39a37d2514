/** Creates the state of a new oracle in etcd or PostgreSQL, for `tsoracle init`. */
import { OracleError } from "../../lib/base/errors.ts";
import { OracleTables } from "../../oracle/rules/state.ts";
import { mergeIntoStore, type StoreLocation, withStore } from "./store.ts";

/** @throws OracleError TSO_WRONG_FORMAT if the location already has a state */
export async function initStore(location: StoreLocation, highWater: number): Promise<void> {
  await withStore(location, async (store) => {
    const { exists, faults, holder } = await store.read();
    // The merge completes an interrupted `init`, and refuses to follow any other import.
    if ((exists || faults.length > 0) && holder.type !== "import") {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${location.name} already has data, and needs no \`tsoracle init\`. Nothing was changed`,
      );
    }
    const tables = new OracleTables();
    tables.change({ type: "high-water", highWater });
    await mergeIntoStore(store, tables, { digest: "init" });
  });
}
