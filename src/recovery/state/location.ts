/** Reads the state of an oracle without a server. The etcd client is loaded only if needed. */
import { compareUtf8 } from "../../base/encoding/bytes.ts";
import type { OracleTables, SequenceState } from "../../oracle/rules/state.ts";
import type { EtcdLocation } from "./etcd.ts";
import {
  describePosition,
  readOracle,
  type StoppedStateOptions,
  type StoredOracle,
} from "./stopped-node.ts";

export type StateLocation = { readonly directory: string } | { readonly etcd: EtcdLocation };

interface StoredSequence extends SequenceState {
  readonly key: string;
}

const PAGE = 4_096;

/**
 * Reads the complete state.
 * @throws if a server is still using it, because the values that it issues next would be missing.
 */
export async function readStopped(
  location: StateLocation,
  options?: StoppedStateOptions,
): Promise<StoredOracle> {
  if ("directory" in location) return readOracle(location.directory, options);
  const { readStoppedEtcd } = await import("./etcd.ts");
  return { tables: (await readStoppedEtcd(location.etcd)).tables };
}

/**
 * Yields the sequences in the order in which a server lists them. Servers on etcd may be running.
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
  for (let at = 0; at < listed.length; at += PAGE)
    yield listed.slice(at, at + PAGE).map(([key, { first, next }]) => ({ key, first, next }));
}

async function readTables(
  location: StateLocation,
  options: StoppedStateOptions,
): Promise<OracleTables> {
  if ("etcd" in location) {
    const { readEtcd } = await import("./etcd.ts");
    return (await readEtcd(location.etcd)).tables;
  }
  const { tables, stopped } = await readOracle(location.directory, options);
  if (stopped !== undefined) options.reporter?.note(`the state ${describePosition(stopped)}`);
  return tables;
}
