/** `seq list --data-dir`, or `--etcd-endpoints`: the sequences where no server can be asked. */
import { compareUtf8 } from "../../base/encoding/bytes.ts";
import { checkDataDir } from "../../cli/io/input-files.ts";
import type { StatePlace } from "../../cli/options/place.ts";
import type { OracleTables, SequenceState } from "../../oracle/rules/state.ts";
import { placeText, readOracle, type StoppedStateOptions } from "./stopped-node.ts";

interface StoredSequence extends SequenceState {
  readonly key: string;
}

const PAGE = 4_096;

/** Yields them in the order in which a server lists them. */
export async function* storedSequences(
  place: StatePlace,
  {
    after,
    limit = Number.POSITIVE_INFINITY,
    ...options
  }: StoppedStateOptions & { readonly after: string; readonly limit?: number },
): AsyncIterable<readonly StoredSequence[]> {
  const tables = await readPlace(place, options);
  const listed = [...tables.sequences()]
    .filter(([key]) => compareUtf8(key, after) > 0)
    .sort(([a], [b]) => compareUtf8(a, b))
    .slice(0, limit);
  for (let at = 0; at < listed.length; at += PAGE)
    yield listed.slice(at, at + PAGE).map(([key, { first, next }]) => ({ key, first, next }));
}

async function readPlace(place: StatePlace, options: StoppedStateOptions): Promise<OracleTables> {
  if ("etcd" in place) {
    const { readEtcd } = await import("./etcd.ts");
    return (await readEtcd(place.etcd)).tables;
  }
  await checkDataDir(place.directory);
  const { tables, stopped } = await readOracle(place.directory, options);
  // not on stdout, which may go to `seq init --from -`
  if (stopped !== undefined) process.stderr.write(`the state ${placeText(stopped)}\n`);
  return tables;
}
