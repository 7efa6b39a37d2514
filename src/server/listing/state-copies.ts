/**
 * Point-in-time copies of the oracle's state, for backups. A client reads a copy in parts while the
 * live state continues to change.
 */
import type { CopyStateRequest, CopyStateResponse } from "../../gen/tsoracle/node/v1/node.ts";
import { Status } from "../../grpc/core/status.ts";
import { snapshotChunks } from "../../oracle/rules/snapshot.ts";
import type { CapturedState } from "../../oracle/rules/state.ts";
import type { ServerTimers } from "../../timers.ts";
import { type Answer, failed, ok } from "../shared/answer.ts";
import { TimeSlice } from "../shared/time-slice.ts";

/** The number of changes per chunk. A chunk is encoded without yielding. */
const CHUNK_CHANGES = 50;
/** The number of chunks per part. With keys of the maximum length, a part is up to 1 MB. */
const PART_CHUNKS = 20;
/**
 * How long an unfinished copy is kept after its last request, in ms. While it exists, state that
 * changes is held in memory twice.
 */
export const KEPT_MS = 10_000;

/** The metadata of a copy. */
export type CopyFacts = Omit<CopyStateResponse, "chunks" | "isLast">;

export interface Captured {
  readonly facts: CopyFacts;
  readonly state: CapturedState;
}

interface Copy extends Captured {
  readonly id: bigint;
  readonly chunks: Iterator<Uint8Array>;
  part: number;
  answer: CopyStateResponse;
}

export class StateCopies {
  readonly #timers: Pick<ServerTimers, "every">;
  readonly #capture: () => Promise<Answer<Captured>>;
  #copy: Copy | undefined;
  #forgetLater: (() => void) | undefined;

  constructor(timers: Pick<ServerTimers, "every">, capture: () => Promise<Answer<Captured>>) {
    this.#timers = timers;
    this.#capture = capture;
  }

  /** Calls must not overlap. */
  async read({ copy: id, part }: CopyStateRequest): Promise<Answer<CopyStateResponse>> {
    const found = this.#copy?.id === id ? this.#copy : undefined;
    if (found === undefined) return part === 0 ? this.#begin(id) : notKept(id);
    this.#keep();
    if (part === found.part) return ok(found.answer); // a retry after a lost response
    if (part !== found.part + 1 || found.answer.isLast)
      return failed(
        Status.INVALID_ARGUMENT,
        `part ${part} cannot be read after part ${found.part}${found.answer.isLast ? ", the last one" : ""}`,
      );
    // Stop the timer, because the server may stall for longer than `KEPT_MS` while building the
    // part.
    this.#forgetLater?.();
    try {
      found.answer = await nextPart(found);
    } finally {
      this.#keep();
    }
    found.part = part;
    return ok(found.answer);
  }

  async #begin(id: bigint): Promise<Answer<CopyStateResponse>> {
    if (this.#copy?.answer.isLast === false)
      return failed(
        Status.RESOURCE_EXHAUSTED,
        "overloaded: another copy of the state is being read",
      );
    const captured = await this.#capture();
    if (!captured.ok) return captured;
    const { facts, state } = captured.value;
    const chunks = snapshotChunks(state, CHUNK_CHANGES)[Symbol.iterator]();
    const answer = await nextPart({ facts, chunks });
    this.#copy = { id, facts, state, chunks, part: 0, answer };
    this.#keep();
    return ok(answer);
  }

  /** Restarts the timer that discards the copy after `KEPT_MS`. */
  #keep(): void {
    this.#forgetLater?.();
    const stop = this.#timers.every(KEPT_MS, () => {
      stop();
      this.#copy?.state.release();
      this.#copy = undefined;
    });
    this.#forgetLater = stop;
  }
}

async function nextPart({
  facts,
  chunks,
}: Pick<Copy, "facts" | "chunks">): Promise<CopyStateResponse> {
  const { pause } = new TimeSlice();
  const part: Buffer[] = [];
  while (part.length < PART_CHUNKS) {
    const next = chunks.next();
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
