/** The option `create`, with which a server may start a new oracle in an empty store. */
import {
  createUsedError,
  describeNoData,
  type EmptyLocation,
  NoData,
} from "../../../lib/base/first-start.ts";

export type StorePlace = Omit<EmptyLocation, "permission">;

/**
 * Only the first successful read can refuse the option, because afterwards this server or another
 * one uses the state. It is withdrawn then, so that it does not apply to a store that is emptied.
 */
export class CreatePermission {
  readonly #place: StorePlace;
  #phase: "absent" | "unchecked" | "granted";

  constructor(create: boolean, place: StorePlace) {
    this.#place = place;
    this.#phase = create ? "unchecked" : "absent";
  }

  /**
   * Resolves if the server may create the state that a read has not found.
   * @param hasItems Whether sequences or leases remain of a state whose head was deleted.
   * @throws NoData without the permission, and see `checkState`.
   */
  async checkEmpty(hasItems: () => Promise<boolean>): Promise<void> {
    if (this.#phase === "absent") {
      const detail = describeNoData({ ...this.#place, permission: "create" });
      throw new NoData("TSO_WRONG_FORMAT", detail);
    }
    if (this.#phase === "unchecked") this.checkState({ isUsed: await hasItems() });
  }

  /**
   * A state that has never been used is accepted, so that a failed first start can be repeated.
   * @throws OracleError TSO_INVALID_OPTION if the server was started with `create` on a used state.
   */
  checkState({ isUsed }: { readonly isUsed: boolean }): void {
    if (this.#phase === "unchecked") {
      if (isUsed) throw createUsedError(this.#place.location, "create");
      this.#phase = "granted";
    }
    if (isUsed) this.#phase = "absent";
  }
}
