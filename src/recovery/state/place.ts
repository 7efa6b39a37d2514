/** Reads the state of an oracle without a server. The etcd client is loaded only if needed. */
import { compareUtf8 } from "../../base/encoding/bytes.ts";
import type { OracleTables, SequenceState } from "../../oracle/rules/state.ts";
import type { EtcdPlace } from "./etcd.ts";
import {
  placeText,
  readOracle,
  type StoppedStateOptions,
  type StoredOracle,
} from "./stopped-node.ts";

export type StatePlace = { readonly directory: string } | { readonly etcd: EtcdPlace };

interface StoredSequence extends SequenceState {
  readonly key: string;
}

const PAGE = 4_096;

/**
 * Reads the complete state.
 * @throws if a server is still using it, because the values that it issues next would be missing.
 */
export async function readStopped(
  place: StatePlace,
  options?: StoppedStateOptions,
): Promise<StoredOracle> {
  if ("directory" in place) return readOracle(place.directory, options);
  const { readStoppedEtcd } = await import("./etcd.ts");
  return { tables: (await readStoppedEtcd(place.etcd)).tables };
}

/**
 * Yields the sequences in the order in which a server lists them. Servers on etcd may be running.
 */
export async function* storedSequences(
  place: StatePlace,
  {
    after,
    limit = Number.POSITIVE_INFINITY,
    ...options
  }: StoppedStateOptions & { readonly after: string; readonly limit?: number },
): AsyncIterable<readonly StoredSequence[]> {
  const tables = await readTables(place, options);
  const listed = [...tables.sequences()]
    .filter(([key]) => compareUtf8(key, after) > 0)
    .sort(([a], [b]) => compareUtf8(a, b))
    .slice(0, limit);
  for (let at = 0; at < listed.length; at += PAGE)
    yield listed.slice(at, at + PAGE).map(([key, { first, next }]) => ({ key, first, next }));
}

async function readTables(place: StatePlace, options: StoppedStateOptions): Promise<OracleTables> {
  if ("etcd" in place) {
    const { readEtcd } = await import("./etcd.ts");
    return (await readEtcd(place.etcd)).tables;
  }
  const { tables, stopped } = await readOracle(place.directory, options);
  if (stopped !== undefined) options.reporter?.note(`the state ${placeText(stopped)}`);
  return tables;
}
