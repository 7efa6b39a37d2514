/** The encoding of an envelope's entries and of their outcomes. */

import {
  bytes,
  createCodec,
  list,
  record,
  refined,
  text,
  union,
  whole,
} from "../base/encoding/shape.ts";
import { type ErrorCode, OracleError } from "../base/errors.ts";

/** The command for one machine within an entry. */
export interface Part {
  /** The name of its machine in the envelope. */
  readonly channel: string;
  readonly command: Uint8Array;
}

/** The outcome of an entry, the same on every node. */
export type EntryOutcome =
  /** One result for each part. */
  | { readonly type: "applied"; readonly results: readonly Uint8Array[] }
  /** The machine of this part refused it, so no part had any effect. */
  | { readonly type: "refused"; readonly part: number; readonly result: Uint8Array }
  /** The entry cannot be decoded, or its parts cannot be combined: nothing has changed. */
  | { readonly type: "malformed"; readonly detail: string };

/** How many parts one entry may have. */
export const PARTS_MAX = 16;

const CHANNEL_NAME = /^[a-z][a-z0-9-]{0,31}$/;

/**
 * Names are part of every entry, and members of different releases compare them.
 * @throws OracleError with `code` where `name` is invalid
 */
export function checkChannelName(name: string, code: ErrorCode = "TSO_INVALID_OPTION"): void {
  const fault = faultOfName(name);
  if (fault !== undefined) throw new OracleError(code, fault);
}

function faultOfName(name: string): string | undefined {
  return CHANNEL_NAME.test(name)
    ? undefined
    : `channel ${JSON.stringify(name)}: a name has 1 to 32 characters of a-z, 0-9 and -, and begins with a letter`;
}

/**
 * An entry with an invalid name is malformed in every release. An entry with a valid name that this
 * release lacks stops it, because other releases may know the channel.
 */
const channelName = refined(text, faultOfName);

const parts = refined(
  list(record<Part>({ channel: channelName, command: bytes }), PARTS_MAX),
  ({ length }) => (length === 0 ? "an entry has at least one part" : undefined),
);

/**
 * Formats of entries count from 100, so that other bytes proposed by mistake never look like an
 * entry of a newer release, which would stop every node.
 */
const FORMAT = 100;

export const frameCodec = createCodec("an entry of an envelope", FORMAT, parts);

/**
 * Whether the first bytes are those of an entry, `[format, ...]`: a cheap check that catches a
 * mistake before it is in the log.
 */
export function looksLikeEntry(entry: Uint8Array): boolean {
  const [list, format] = entry;
  return list === 0x92 && format !== undefined && format >= FORMAT && format < 0x80;
}

export const entryOutcomeCodec = createCodec(
  "the outcome of an entry",
  1,
  union<EntryOutcome, "type">("type", {
    applied: [1, record({ results: list(bytes, PARTS_MAX) })],
    refused: [2, record({ part: whole(PARTS_MAX), result: bytes })],
    malformed: [3, record({ detail: text })],
  }),
);
