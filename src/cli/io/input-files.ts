/** Validates the files and directories that the user specifies, and reads files in chunks. */
import type { Stats } from "node:fs";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { basename } from "node:path";
import { isatty } from "node:tty";
import { messageOf } from "../../lib/base/errors.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import { isErrno } from "../../lib/disk/disk.ts";
import type { ImportSource } from "../../recovery/import.ts";
import type { ListedValues, NamedLines } from "../../recovery/lists/lines.ts";
import { Progress } from "./progress.ts";
import { printNote } from "./standard-streams.ts";

const CHUNK_BYTES = 1024 * 1024;
/** The size limit of a list. It fits a million keys of the default maximum length. */
const LIST_BYTES_MAX = 256 * 1024 * 1024;

/** @throws ExitError with `EXIT.usage` if `--data-dir` is not a directory. */
export async function checkDataDir(directory: string): Promise<void> {
  const found = await stat(directory).catch((error: unknown) => {
    throw isErrno(error, "ENOENT")
      ? usageError(`--data-dir ${directory}: no such directory`)
      : error;
  });
  if (!found.isDirectory()) throw usageError(`--data-dir ${directory} is not a directory`);
}

/** @throws ExitError with `EXIT.usage` if `path` does not exist. */
export async function statInput(path: string): Promise<Stats> {
  return stat(path).catch((error: unknown) => {
    throw isErrno(error, "ENOENT") ? usageError(`${path} does not exist`) : error;
  });
}

/**
 * Reads a small file, or standard input for `-`.
 * @throws ExitError with `EXIT.usage` if the input cannot be read or exceeds `max` bytes.
 */
export async function readInput(path: string, max: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  try {
    for await (const chunk of path === "-" ? process.stdin : createReadStream(path)) {
      length += chunk.length;
      if (length > max) break;
      chunks.push(chunk);
    }
  } catch (error) {
    throw usageError(`cannot read ${path}: ${messageOf(error)}`);
  }
  if (length > max) throw usageError(`${path} is longer than ${max} bytes`);
  return Buffer.concat(chunks);
}

/** Returns the name by which messages refer to an input. */
export function inputName(path: string): string {
  return path === "-" ? "standard input" : path;
}

/**
 * Whether `path` can be read only once, as is the case for a pipe and for `-` (standard input).
 * @throws ExitError with `EXIT.usage` if it does not exist, or is standard input on a terminal.
 */
async function isStream(path: string): Promise<boolean> {
  if (path === "-" && isatty(0)) {
    throw usageError("standard input is a terminal: redirect it, or specify a file instead of -");
  }
  if (path === "-") return true;
  const found = await statInput(path);
  return !found.isFile() && !found.isDirectory();
}

/**
 * Passes the contents of a file or stream to `onChunk` in chunks of at most 1 MiB. Shows progress
 * for a file.
 */
export async function readChunks(
  path: string,
  onChunk: (chunk: Uint8Array) => void,
): Promise<void> {
  const size = (await isStream(path)) ? undefined : (await stat(path)).size;
  const progress = new Progress(`reading ${basename(path)}`);
  const chunks: AsyncIterable<Uint8Array> =
    path === "-" ? process.stdin : createReadStream(path, { highWaterMark: CHUNK_BYTES });
  let bytes = 0;
  try {
    for await (const chunk of chunks) {
      onChunk(chunk);
      bytes += chunk.length;
      if (size !== undefined) progress.update(bytes, size);
    }
  } finally {
    progress.end();
  }
}

/** @throws ExitError in the same cases as `isStream`. */
export async function openImport(path: string): Promise<ImportSource> {
  return {
    name: inputName(path),
    path: (await isStream(path)) ? undefined : path,
    read: (onChunk) => readChunks(path, onChunk),
  };
}

/** @throws ExitError if this process would create files that the directory's owner cannot use. */
export async function checkOwner(directory: string): Promise<void> {
  const { uid } = await stat(directory);
  if (process.getuid?.() !== 0 || uid === 0) return;
  throw usageError(
    `${directory} belongs to user ${uid}, who could not use files created by root: run the command as that user, for example with sudo -u '#${uid}'`,
  );
}

/**
 * Reads a list of sequences from a file, or from standard input for `-`. Prints the reader's notes to
 * stderr.
 * @throws ExitError with `EXIT.usage` and the line number if the list is invalid.
 */
export async function readSequenceFile(
  path: string,
  values: ListedValues | undefined,
  onNote = printNote,
): Promise<NamedLines> {
  const name = inputName(path);
  // Imported lazily because it loads the CSV library.
  const { readSequenceLines } = await import("../../recovery/lists/reader.ts");
  const { sequences, notes } = readSequenceLines(
    name,
    await readInput(path, LIST_BYTES_MAX),
    values,
  );
  for (const note of notes) onNote(note);
  return { name, sequences };
}
