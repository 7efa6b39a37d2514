/** The interface of a store for commands that work without a server. */
import { messageOf } from "../../../lib/base/errors.ts";
import type { OracleChange, OracleTables } from "../../../oracle/rules/state.ts";
import type { StoreStatus } from "../../../oracle/store-status.ts";
import type { Head } from "./head.ts";

/** Who or what currently decides whether a server may lead. */
export type Holder =
  | { readonly type: "none" }
  | { readonly type: "server"; readonly endpoint: string }
  /** An import is in progress or was interrupted. */
  | { readonly type: "import" }
  /** The store was rolled back, or may have been. No server leads until an operator recovers it. */
  | { readonly type: "rollback"; readonly reason: string };

export interface StoreContents {
  /** False if no server or import has ever used this location. */
  readonly exists: boolean;
  readonly holder: Holder;
  readonly head: Head | undefined;
  readonly tables: OracleTables;
  /** A description of each inconsistency that was found, truncated if there are many. */
  readonly faults: readonly string[];
  /** The sequences that `tables` lacks, because their values are damaged. */
  readonly damagedSequences: readonly string[];
}

export interface MergeOptions {
  /**
   * Identifies the imported data. If an interrupted import may have written a part of its data, only
   * the same data is accepted.
   */
  readonly digest: string;
  /**
   * The wall-clock time, if the operator has accounted for everything that was lost. Only such a
   * merge clears the mark of a rollback, and replaces or deletes damaged values. Epochs then
   * continue above those that were lost.
   */
  readonly restoredAtMs?: number | undefined;
}

/** "occupied" means that the location has a state, any part of one, or the mark of a rollback. */
export type Created = "created" | "occupied" | "importing";

export interface StoreAdministration {
  /** Names the store and the location in it, without credentials. */
  readonly name: string;
  /** Reads and checks a point-in-time copy of the state. A server may be running. */
  read(): Promise<StoreContents>;
  /** Checks the store's members and settings. */
  status(): Promise<StoreStatus | undefined>;
  /** Atomically creates a state whose head has these changes, if the location is empty. */
  create(changes: readonly OracleChange[]): Promise<Created>;
  /**
   * Keeps servers from leading until a merge succeeds or `unblock` is called. Returns false, and
   * changes nothing, if the store has a holder.
   */
  block(): Promise<boolean>;
  /** Undoes `block`. */
  unblock(): Promise<void>;
  /**
   * Merges a state into the stored one, and returns the changes. See `importChanges`. After a merge
   * that has failed, no server leads until one succeeds, unless the two states conflict.
   * @throws OracleError TSO_LOCKED, without changing anything, if a server is leading, or if the
   * store was rolled back and `restoredAtMs` is missing.
   */
  merge(imported: OracleTables, options: MergeOptions): Promise<readonly OracleChange[]>;
  close(): Promise<void>;
}

/** The error of a merge that has left the servers blocked. */
export function createIncompleteError(cause: unknown): Error {
  return new Error(
    `${messageOf(cause)}. The import may be incomplete, and no server can lead until it is complete: repeat the import or the recovery`,
    { cause },
  );
}
