import { copyBytes } from "../../../src/oracle/portable.ts";
import { snapshotChunks } from "../../../src/oracle/rules/snapshot.ts";
import type { OracleTables } from "../../../src/oracle/rules/state.ts";

/** Returns the file that `tsoracle backup` would write for a running oracle with this state. */
export async function backupOf(tables: OracleTables, exportedAtMs: number): Promise<Uint8Array> {
  const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
  const running = { entry: 7, clusterId: "c1".repeat(16) };
  async function* chunks(): AsyncIterable<Uint8Array> {
    yield* snapshotChunks(tables.capture());
  }
  const pieces: Uint8Array[] = [];
  const head = { exportedAtMs, highWater, sequences, leases, running };
  for await (const piece of copyBytes(head, chunks())) pieces.push(piece);
  return new Uint8Array(Buffer.concat(pieces));
}
