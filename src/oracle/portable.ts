/**
 * The export format: an oracle's state in one file, independent of the storage it came from, so
 * that another oracle can import it.
 */

import {
  createFormatsCodec,
  optional,
  record,
  type Shape,
  text,
  whole,
} from "../base/encoding/shape.ts";
import { OracleError } from "../base/errors.ts";
import {
  chunkHead,
  encodeSnapshot,
  SnapshotReader,
  snapshotEnd,
  snapshotHead,
} from "../disk/snapshot-format.ts";
import { snapshotChunks, snapshotReader } from "./rules/snapshot.ts";
import { OracleTables } from "./rules/state.ts";

/** The first record of the file. */
export interface ExportHead {
  /** When the state was read, ms since 1970, by the clock of the machine that read it. */
  readonly exportedAtMs: number;
  readonly highWater: number;
  readonly sequences: number;
  readonly leases: number;
  /** Present if the oracle was running, and has granted more since. */
  readonly running?: RunningOracle | undefined;
}

/** Absent fields: a server that decides alone. */
export interface RunningOracle {
  /** The last entry of the log that the state contains. */
  readonly entry?: number | undefined;
  readonly clusterId?: string | undefined;
}

const stopped = {
  exportedAtMs: whole(),
  highWater: whole(),
  sequences: whole(),
  leases: whole(),
};
const running = record<RunningOracle>({ entry: optional(whole()), clusterId: optional(text) });

/**
 * Format 2 is that of a running oracle. Earlier releases refuse it: they would import it as if
 * nothing had been granted since.
 */
const headCodec = createFormatsCodec<ExportHead>(
  "an exported oracle",
  new Map<number, Shape<ExportHead>>([
    [1, record<Omit<ExportHead, "running">>(stopped)],
    [2, record<ExportHead>({ ...stopped, running })],
  ]),
  (head) => (head.running === undefined ? 1 : 2),
);

/** The bytes of the file, in pieces. The state must not change while they are read. */
export function* exportBytes(tables: OracleTables, exportedAtMs: number): Iterable<Uint8Array> {
  const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
  const head = headCodec.encode({ exportedAtMs, highWater, sequences, leases });
  yield snapshotHead();
  yield chunkHead(head);
  yield head;
  let chunks = 1;
  for (const chunk of snapshotChunks(tables.captureInOctets())) {
    yield chunkHead(chunk);
    yield chunk;
    chunks += 1;
  }
  yield snapshotEnd(chunks);
}

/**
 * The bytes of a file with a state that arrives in the chunks of a snapshot.
 * @throws OracleError TSO_WRONG_FORMAT, before the last piece, if they are not what `head` lists
 */
export async function* copyBytes(
  head: ExportHead,
  chunks: AsyncIterable<Uint8Array>,
): AsyncIterable<Uint8Array> {
  async function* checked(): AsyncIterable<Uint8Array> {
    const found = { highWater: 0, sequences: 0, leases: 0 };
    const state = snapshotReader((change) => {
      if (change.type === "high-water") found.highWater = change.highWater;
      else if (change.type === "sequence") found.sequences += 1;
      else if (change.type === "lease") found.leases += 1;
    });
    yield headCodec.encode(head);
    for await (const chunk of chunks) {
      state.write(chunk);
      yield chunk;
    }
    state.finish();
    checkHead(head, found);
  }
  yield* encodeSnapshot(checked());
}

/** Reads an exported file in pieces of any size, and verifies all of it. */
export class ExportReader {
  readonly #chunks = new SnapshotReader();
  readonly #tables = new OracleTables();
  readonly #state = snapshotReader((change) => this.#tables.change(change));
  #head: ExportHead | undefined;

  /** @throws OracleError TSO_WRONG_FORMAT */
  push(piece: Uint8Array): void {
    for (const chunk of this.#chunks.push(piece)) {
      if (this.#head === undefined) this.#head = headCodec.decode(chunk);
      else this.#state.write(chunk);
    }
  }

  /**
   * @throws OracleError TSO_WRONG_FORMAT where the file is incomplete, or its contents differ from
   * its head
   */
  finish(): { readonly head: ExportHead; readonly tables: OracleTables } {
    this.#chunks.end();
    this.#state.finish();
    const { highWater, sequenceCount: sequences, leaseCount: leases } = this.#tables;
    const head = checkHead(this.#head, { highWater, sequences, leases });
    return { head, tables: this.#tables };
  }
}

function checkHead(
  head: ExportHead | undefined,
  found: Pick<ExportHead, "highWater" | "sequences" | "leases">,
): ExportHead {
  if (
    head?.highWater === found.highWater &&
    head.sequences === found.sequences &&
    head.leases === found.leases
  )
    return head;
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    "the exported oracle is damaged: its contents differ from what its head lists",
  );
}
