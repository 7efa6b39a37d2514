/** The sections of a backup's machines. They are not interpreted, so a restore needs no application. */
import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { stageSections } from "../envelope/snapshot.ts";
import { messageOf, OracleError } from "../lib/base/errors.ts";
import { invariant } from "../lib/base/invariant.ts";
import { SnapshotReader } from "../lib/disk/snapshot-format.ts";
import type { RestoreSink, SnapshotView, StateMachine } from "../log.ts";

/** Receives a machine's chunks while the backup is verified, and yields them for each capture. */
export type Section = Pick<StateMachine, "stage" | "capture">;

export interface SectionOptions {
  /** Whether the machines' chunks will be needed after the input has been verified. */
  readonly keepsMachines: boolean;
  /** The input, if it is a regular file. Chunks are then read from it again, and not held in memory. */
  readonly path?: string | undefined;
}

export function createSection(channel: string, { keepsMachines, path }: SectionOptions): Section {
  if (keepsMachines && path !== undefined) return new FileSection(path, channel);
  const chunks: Uint8Array[] = [];
  return {
    stage: () => createSink(keepsMachines ? (chunk) => void chunks.push(chunk) : nothing),
    capture: () => {
      invariant(keepsMachines, "only a section that was kept is restored");
      return { chunks: () => chunks, release: nothing };
    },
  };
}

/** @throws OracleError TSO_STORAGE */
export async function* streamFile(path: string): AsyncIterable<Uint8Array> {
  try {
    yield* createReadStream(path, { highWaterMark: 1024 * 1024 });
  } catch (cause) {
    throw new OracleError("TSO_STORAGE", `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
}

/** Keeps only a hash, so that rows are never combined with the sequences of a different backup. */
class FileSection implements Section {
  readonly #path: string;
  readonly #channel: string;
  readonly #hash = createHash("sha256");
  #count = 0;

  constructor(path: string, channel: string) {
    this.#path = path;
    this.#channel = channel;
  }

  stage(): RestoreSink {
    return createSink((chunk) => {
      hashChunk(this.#hash, chunk);
      this.#count += 1;
    });
  }

  capture(): SnapshotView {
    return { chunks: () => this.#read(), release: nothing };
  }

  async *#read(): AsyncIterable<Uint8Array> {
    if (this.#count === 0) return;
    const hash = createHash("sha256");
    let count = 0;
    for await (const chunk of readSection(this.#path, this.#channel)) {
      hashChunk(hash, chunk);
      yield chunk;
      if (++count === this.#count) break;
    }
    if (!hash.digest().equals(this.#hash.copy().digest())) {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${this.#path} changed while machine ${this.#channel} was restored from it: repeat the restore`,
      );
    }
  }
}

async function* readSection(path: string, channel: string): AsyncIterable<Uint8Array> {
  const ready: Uint8Array[] = [];
  const stage = (): RestoreSink => createSink((chunk) => void ready.push(chunk));
  const sink = stageSections(new Map([[channel, { stage }]]), { used: new Set(), isPart: true });
  const reader = new SnapshotReader();
  for await (const bytes of streamFile(path)) {
    for (const fragment of reader.push(bytes)) {
      // The first chunk is the head of the backup.
      if (reader.chunks > 1) await sink.write(fragment);
      yield* ready.splice(0);
    }
  }
}

function hashChunk(hash: Hash, chunk: Uint8Array): void {
  hash.update(`${chunk.length}:`).update(chunk);
}

function createSink(write: (chunk: Uint8Array) => void): RestoreSink {
  return { write, finish: () => ({ install: nothing, discard: nothing }), discard: nothing };
}

function nothing(): void {
  return undefined;
}
