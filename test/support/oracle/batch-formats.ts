/** Writes commands in formats 4 to 6, as earlier releases did. */
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { pack } from "../../../src/lib/base/encoding/pack.ts";
import { joined } from "../../../src/lib/base/encoding/pieces.ts";
import { epochShape, text } from "../../../src/lib/base/encoding/shape.ts";
import type { Epoch } from "../../../src/lib/base/epoch.ts";

export interface ClaimBatch {
  readonly epoch: Epoch;
  readonly now: number;
  readonly key: string;
  readonly count: number;
  /** Names of up to 255 bytes. */
  readonly claims: readonly { readonly name: string; readonly sinceMs?: number | undefined }[];
}

/** Uses the lowest format that can hold the batch. */
export function encodeBatch({ epoch, now, key, count, claims }: ClaimBatch): Uint8Array {
  const names: number[] = [];
  let previous: Uint8Array = new Uint8Array();
  for (const bytes of claims.map(({ name }) => encodeUtf8(name))) {
    const differs = bytes.findIndex((byte, at) => byte !== previous[at]);
    const shared = differs < 0 ? bytes.length : differs;
    names.push(shared, bytes.length - shared, ...bytes.subarray(shared));
    previous = bytes;
  }
  const dates = Buffer.alloc(6 * claims.length);
  for (const [at, { sinceMs = -1 }] of claims.entries()) dates.writeUIntLE(sinceMs + 1, 6 * at, 6);
  const fields = [epochShape.write(epoch), now, text.write(key), count, Uint8Array.from(names)];
  const isDated = claims.some(({ sinceMs }) => sinceMs !== undefined);
  const isAscii = claims.every(({ name }) => encodeUtf8(name).length === name.length);
  let value: unknown[];
  if (!isAscii) value = [6, [17, [...fields, isDated ? dates : null]]];
  else if (isDated) value = [5, [16, [...fields, dates]]];
  else value = [4, [15, fields]];
  return joined(pack(value)).slice();
}
