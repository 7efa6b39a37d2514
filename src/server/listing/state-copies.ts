/**
 * Point-in-time copies of the oracle's state, for backups. A client reads a copy in parts while the
 * live state continues to change.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { OVERLOAD } from "../../lib/base/protocol-wording.ts";
import type { CopyStateRequest, CopyStateResponse } from "../../lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import { selectPortable } from "../../oracle/portable.ts";
import { snapshotChunks } from "../../oracle/rules/snapshot.ts";
import type { CapturedState } from "../../oracle/rules/state.ts";
import { type Answer, failed, ok } from "../shared/answer.ts";
import { TimeSlice } from "../shared/time-slice.ts";

/** The number of changes per chunk. A chunk is encoded without yielding. */
const CHUNK_CHANGES = 50;
/** The number of chunks per part. With keys of the maximum length, a part is up to 1 MB. */
const PART_CHUNKS = 20;
/** The size of one chunk of a backup file, which makes a part about 1 MB. */
const FILE_CHUNK_BYTES = 48 * 1024;
/**
 * How long an unfinished copy is kept after its last request, in ms. While it exists, state that
 * changes is held in memory twice.
 */
export const KEPT_MS = 10_000;

/** The metadata of a copy. */
export type CopyFacts = Omit<CopyStateResponse, "chunks" | "isLast">;

export type Captured =
  | { readonly facts: CopyFacts; readonly state: CapturedState }
  /** The bytes of an application's backup file, which contains its own metadata. */
  | { readonly file: AsyncIterable<Uint8Array> };

const NO_FACTS: CopyFacts = { atMs: 0n, highWaterMs: 0n, sequences: 0, leases: 0 };

interface Copy {
  readonly id: bigint;
  readonly facts: CopyFacts;
  readonly state?: CapturedState;
  readonly chunks: Iterator<Uint8Array> | AsyncIterator<Uint8Array>;
  part: number;
  answer: CopyStateResponse;
}

export class StateCopies {
  readonly #timers: ServerTimers;
  readonly #capture: () => Promise<Answer<Captured>>;
  #copy: Copy | undefined;
  #forgetLater: (() => void) | undefined;

  constructor(timers: ServerTimers, capture: () => Promise<Answer<Captured>>) {
    this.#timers = timers;
    this.#capture = capture;
  }

  /** Calls must not overlap. */
  async read(request: CopyStateRequest): Promise<Answer<CopyStateResponse>> {
    try {
      return await this.#read(request);
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      // An iterator that has thrown appears to be at its end, so the copy must not be continued.
      this.#forget();
      // For a later part, newer snapshots have usually replaced the one that was being read.
      return failed(request.part === 0 ? Status.INTERNAL : Status.NOT_FOUND, error.detail);
    }
  }

  async #read({ copy: id, part }: CopyStateRequest): Promise<Answer<CopyStateResponse>> {
    const found = this.#copy?.id === id ? this.#copy : undefined;
    if (found === undefined) return part === 0 ? this.#begin(id) : notKept(id);
    this.#keep();
    if (part === found.part) return ok(found.answer); // a retry after a lost response
    if (part !== found.part + 1 || found.answer.isLast) {
      return failed(
        Status.INVALID_ARGUMENT,
        `part ${part} cannot be read after part ${found.part}${found.answer.isLast ? ", the last one" : ""}`,
      );
    }
    // Stop the timer, because the server may stall for longer than `KEPT_MS` while building the
    // part.
    this.#forgetLater?.();
    try {
      found.answer = await nextPart(found, this.#timers);
    } finally {
      this.#keep();
    }
    found.part = part;
    return ok(found.answer);
  }

  async #begin(id: bigint): Promise<Answer<CopyStateResponse>> {
    if (this.#copy?.answer.isLast === false) {
      return failed(
        Status.RESOURCE_EXHAUSTED,
        `${OVERLOAD}: another copy of the state is being read`,
      );
    }
    const captured = await this.#capture();
    if (!captured.ok) return captured;
    const { value } = captured;
    const source =
      "file" in value
        ? { facts: NO_FACTS, chunks: splitFile(value.file) }
        : {
            ...value,
            chunks: snapshotChunks(selectPortable(value.state), CHUNK_CHANGES)[Symbol.iterator](),
          };
    const answer = await nextPart(source, this.#timers);
    this.#copy = { ...source, id, part: 0, answer };
    this.#keep();
    return ok(answer);
  }

  /** Restarts the timer that discards the copy after `KEPT_MS`. */
  #keep(): void {
    this.#forgetLater?.();
    this.#forgetLater = this.#timers.every(KEPT_MS, () => this.#forget());
  }

  #forget(): void {
    this.#forgetLater?.();
    this.#copy?.state?.release();
    this.#copy = undefined;
  }
}

async function* splitFile(file: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const bytes of file) {
    for (let at = 0; at < bytes.length; at += FILE_CHUNK_BYTES) {
      yield bytes.subarray(at, at + FILE_CHUNK_BYTES);
    }
  }
}

async function nextPart(
  { facts, chunks }: Pick<Copy, "facts" | "chunks">,
  timers: ServerTimers,
): Promise<CopyStateResponse> {
  const { pause } = new TimeSlice(timers);
  const part: Buffer[] = [];
  while (part.length < PART_CHUNKS) {
    const next = await chunks.next();
    if (next.done === true) return { ...facts, chunks: part, isLast: true };
    const { buffer, byteOffset, length } = next.value;
    part.push(Buffer.from(buffer, byteOffset, length));
    await pause();
  }
  return { ...facts, chunks: part, isLast: false };
}

function notKept(id: bigint): Answer<never> {
  return failed(
    Status.NOT_FOUND,
    `this node has no copy ${id}, or not any more: begin another one`,
  );
}
