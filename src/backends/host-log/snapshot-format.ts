/** The bytes of a snapshot: a head with the replica's progress, and the chunks of the machine. */

import { isBytes, kindOf } from "../../lib/base/encoding/bytes.ts";
import { copyChunks } from "../../lib/base/encoding/copies.ts";
import {
  createFormatsCodec,
  optional,
  record,
  type Shape,
  text,
  whole,
} from "../../lib/base/encoding/shape.ts";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { encodeSnapshot, SnapshotReader } from "../../lib/disk/snapshot-format.ts";
import type { Timers } from "../../lib/platform/timers.ts";
import type { SnapshotView } from "../../log.ts";
import type { Leader, Progress } from "./replica.ts";

export interface Snapshot {
  readonly progress: Progress;
  readonly chunks: readonly Uint8Array[];
}

const fields = {
  position: whole(),
  digest: whole(),
  epoch: whole(),
  crc: optional(whole()),
  slot: whole(),
  leader: optional(
    record<Leader>({ node: whole(), writer: text, serial: whole(), position: whole() }),
  ),
};
const unrecovered = record<Omit<Progress, "generation">>(fields);

/** Only a recovered log needs format 2. */
const progressCodec = createFormatsCodec(
  "the head of a snapshot of a host's log",
  new Map<number, Shape<Progress>>([
    [1, { write: unrecovered.write, read: (raw) => ({ ...unrecovered.read(raw), generation: 0 }) }],
    [2, record<Progress>({ ...fields, generation: whole() })],
  ]),
  ({ generation }) => (generation === 0 ? 1 : 2),
);

/** The time for which encoding may keep the event loop busy. */
const SLICE_MS = 5;

export async function encodeState(
  progress: Progress,
  chunks: ReturnType<SnapshotView["chunks"]>,
  { timers, signal }: { readonly timers: Timers; readonly signal: AbortSignal },
): Promise<Uint8Array> {
  const copies = copyChunks(chunks);
  async function* withHead(): AsyncGenerator<Uint8Array> {
    yield progressCodec.encode(progress);
    for await (const chunk of copies) {
      // A machine in JavaScript can yield strings, whose length is not their number of bytes.
      yield typeof chunk === "string" ? Buffer.from(chunk) : chunk;
    }
  }
  const slices: Uint8Array[] = [];
  const parts: Uint8Array[] = [];
  let since = timers.now();
  for await (const part of encodeSnapshot(withHead())) {
    parts.push(part);
    if (timers.now() - since < SLICE_MS) continue;
    // Millions of small buffers would take several times their size, and be slow to join at the end.
    slices.push(Buffer.concat(parts.splice(0)));
    await new Promise<void>((resolve) => timers.soon(resolve));
    signal.throwIfAborted();
    since = timers.now();
  }
  return Buffer.concat([...slices, ...parts]);
}

/** @throws OracleError TSO_WRONG_FORMAT */
export function decodeSnapshot(
  bytes: Uint8Array,
  source = "the result of loadSnapshot()",
  expected = "a saved snapshot",
): Snapshot {
  try {
    if (!isBytes(bytes)) throw new TypeError(`it is ${kindOf(bytes)} instead of a Uint8Array`);
    const reader = new SnapshotReader();
    const [head = new Uint8Array(), ...chunks] = reader.push(bytes);
    reader.end();
    return { progress: progressCodec.decode(head), chunks };
  } catch (cause) {
    const reason = cause instanceof OracleError ? cause.detail : messageOf(cause);
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `cannot read ${source}, which must be the exact bytes of ${expected}: ${reason}`,
      { cause },
    );
  }
}

/** Decodes the first chunk of a snapshot. @throws OracleError TSO_WRONG_FORMAT */
export function decodeSnapshotHead(chunk: Uint8Array): Progress {
  return progressCodec.decode(chunk);
}
