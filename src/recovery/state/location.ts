/** Reads the state of an oracle without a server. */
import { compareUtf8 } from "../../lib/base/encoding/bytes.ts";
import type { OracleTables, SequenceState } from "../../oracle/rules/state.ts";
import {
  describePosition,
  readOracle,
  type StoppedStateOptions,
  type StoredOracle,
} from "./stopped-node.ts";
import { describeLoss, readStoppedStore, readStore, type StoreLocation } from "./store.ts";

export type StateLocation = { readonly directory: string } | { readonly store: StoreLocation };

interface StoredSequence extends SequenceState {
  readonly key: string;
}

const PAGE = 4_096;

/**
 * Reads the complete state. `loss` explains why a store may lack values that were issued.
 * @throws if a server is still using it, because the values that it issues next would be missing.
 */
export async function readStopped(
  location: StateLocation,
  options?: StoppedStateOptions,
): Promise<StoredOracle & { readonly loss?: string | undefined }> {
  if ("directory" in location) return readOracle(location.directory, options);
  const contents = await readStoppedStore(location.store);
  return { tables: contents.tables, loss: describeLoss(location.store, contents) };
}

/**
 * Yields the sequences in the order in which a server lists them. Servers on a store may be running.
 */
export async function* listStoredSequences(
  location: StateLocation,
  {
    after,
    limit = Number.POSITIVE_INFINITY,
    ...options
  }: StoppedStateOptions & { readonly after: string; readonly limit?: number },
): AsyncIterable<readonly StoredSequence[]> {
  const tables = await readTables(location, options);
  const listed = [...tables.sequences()]
    .filter(([key]) => compareUtf8(key, after) > 0)
    .sort(([a], [b]) => compareUtf8(a, b))
    .slice(0, limit);
  for (let at = 0; at < listed.length; at += PAGE) {
    yield listed.slice(at, at + PAGE).map(([key, { first, next }]) => ({ key, first, next }));
  }
}

async function readTables(
  location: StateLocation,
  options: StoppedStateOptions,
): Promise<OracleTables> {
  if ("store" in location) {
    const contents = await readStore(location.store);
    const loss = describeLoss(location.store, contents);
    if (loss !== undefined) options.reporter?.note(`warning: ${loss}`);
    return contents.tables;
  }
  const { tables, stopped } = await readOracle(location.directory, options);
  if (stopped !== undefined) options.reporter?.note(`the state ${describePosition(stopped)}`);
  return tables;
}
