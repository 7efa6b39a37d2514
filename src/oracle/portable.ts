/**
 * The export format: an oracle's state in one file that is independent of the storage backend, so
 * that any other oracle can import it.
 */

import {
  createFormatsCodec,
  optional,
  record,
  type Shape,
  text,
  whole,
} from "../lib/base/encoding/shape.ts";
import { OracleError } from "../lib/base/errors.ts";
import {
  chunkHead,
  encodeSnapshot,
  SnapshotReader,
  snapshotEnd,
  snapshotHead,
} from "../lib/disk/snapshot-format.ts";
import { snapshotChunks, snapshotReader } from "./rules/snapshot.ts";
import { type OracleChange, OracleTables } from "./rules/state.ts";

/** The first record of the file. */
export interface ExportHead {
  /** When the state was read, in ms since 1970 on the clock of the machine that read it. */
  readonly exportedAtMs: number;
  readonly highWater: number;
  readonly sequences: number;
  readonly leases: number;
  /** Present if the oracle was running, in which case it may have granted more since. */
  readonly running?: RunningOracle | undefined;
}

/** The fields are absent for a server that does not use a replicated log. */
export interface RunningOracle {
  /** The last log entry that the state includes. */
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
 * Format 2 marks an export of a running oracle, which must not be imported as if nothing had been
 * granted since. Format 3 is the backup of an application, in `recovery/backup-file.ts`.
 */
const headCodec = createFormatsCodec<ExportHead>(
  "an exported oracle",
  new Map<number, Shape<ExportHead>>([
    [1, record<Omit<ExportHead, "running">>(stopped)],
    [2, record<ExportHead>({ ...stopped, running })],
  ]),
  (head) => (head.running === undefined ? 1 : 2),
);

/** Yields the bytes of the file in chunks. The state must not change during the iteration. */
export function* exportBytes(
  tables: OracleTables,
  exportedAtMs: number,
  running?: RunningOracle,
): Iterable<Uint8Array> {
  const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
  const head = headCodec.encode({ exportedAtMs, highWater, sequences, leases, running });
  yield snapshotHead();
  yield chunkHead(head);
  yield head;
  let chunks = 1;
  for (const chunk of snapshotChunks(selectPortable(tables.captureInOctets()))) {
    yield chunkHead(chunk);
    yield chunk;
    chunks += 1;
  }
  yield snapshotEnd(chunks);
}

/**
 * Omits the reuse time. It concerns only the servers of the source, which must have stopped before
 * a copy serves.
 */
export function* selectPortable(changes: Iterable<OracleChange>): Iterable<OracleChange> {
  for (const change of changes) if (change.type !== "reuse") yield change;
}

/**
 * Yields the bytes of an export file for a state that arrives as snapshot chunks.
 * @throws OracleError TSO_WRONG_FORMAT, before the final bytes, if the state does not match `head`.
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

/** Reads and verifies an export file, which may be pushed in chunks of any size. */
export class ExportReader {
  readonly #chunks = new SnapshotReader();
  readonly #tables = new OracleTables();
  readonly #state = snapshotReader((change) => this.#tables.change(change));
  #head: ExportHead | undefined;

  /** @throws OracleError TSO_WRONG_FORMAT */
  push(input: Uint8Array): void {
    for (const chunk of this.#chunks.push(input)) {
      if (this.#head === undefined) this.#head = headCodec.decode(chunk);
      else this.#state.write(chunk);
    }
  }

  /**
   * @throws OracleError TSO_WRONG_FORMAT if the file is incomplete or does not match its header.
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
  ) {
    return head;
  }
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    "the exported oracle is damaged: its contents do not match its header",
  );
}
