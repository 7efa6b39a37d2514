/** Recognises the files of tsoracle that are not backups, but can be mistaken for one. */

import { basename } from "node:path";
import { decodeSnapshotHead } from "../backends/host-log/snapshot-format.ts";
import { readChannels } from "../envelope/snapshot.ts";
import { OracleError } from "../lib/base/errors.ts";
import { SnapshotReader } from "../lib/disk/snapshot-format.ts";

export type FileKind = "host-log" | "data-directory" | "archive" | "rust" | "json";

/** The number of leading bytes that `identifyFile` needs. */
export const IDENTIFYING_BYTES = 64 * 1024;

const BY_CONTENT: readonly (readonly [RegExp, FileKind])[] = [
  [/^(TWS1|tsoracle log)/, "data-directory"],
  [/^TWF1/, "archive"],
  [/^TSO[RDO]/, "rust"],
  [/^\s*\{\s*"/, "json"],
];

/** These files have no magic number that distinguishes them. */
const BY_NAME: readonly (readonly [RegExp, FileKind])[] = [
  [/^[0-9a-f]{32}\.(data|meta)$/, "data-directory"],
  [/^\d{10}\.range$/, "archive"],
];

/**
 * Returns the kind of a file that could not be read as a backup or an export. Returns undefined if
 * it is unknown, which includes a damaged backup.
 */
export function identifyFile(path: string, start: Uint8Array): FileKind | undefined {
  if (hasHead(start, decodeSnapshotHead)) return "host-log";
  if (hasHead(start, readChannels)) return "data-directory";
  const text = Buffer.from(start).toString("latin1");
  const found =
    BY_CONTENT.find(([pattern]) => pattern.test(text)) ??
    BY_NAME.find(([pattern]) => pattern.test(basename(path)));
  return found?.[1];
}

/** Whether the file has the snapshot format, and `decode` accepts its first chunk. */
function hasHead(start: Uint8Array, decode: (chunk: Uint8Array) => unknown): boolean {
  try {
    const [head] = new SnapshotReader().push(start);
    return head !== undefined && decode(head) !== undefined;
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    return false;
  }
}
