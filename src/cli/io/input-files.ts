/** Files and directories that the user names: checked before use, and read piece by piece. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { basename } from "node:path";
import { isatty } from "node:tty";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import { isErrno } from "../../disk/disk.ts";
import type { ImportSource } from "../../recovery/import.ts";
import type { NamedLines } from "../../recovery/lists/lines.ts";
import { Progress } from "./progress.ts";

const PIECE_BYTES = 1024 * 1024;
/** The size limit of a list: a million of the longest keys that the default limit allows. */
const LIST_BYTES_MAX = 256 * 1024 * 1024;

/** @throws ExitError for wrong usage if `--data-dir` does not name a directory. */
export async function checkDataDir(directory: string): Promise<void> {
  const found = await stat(directory).catch((error: unknown) => {
    throw isErrno(error, "ENOENT")
      ? usageError(`--data-dir ${directory}: there is no such directory`)
      : error;
  });
  if (!found.isDirectory()) throw usageError(`--data-dir ${directory} is not a directory`);
}

/**
 * `stat`.
 * @throws ExitError for wrong usage if `path` does not exist.
 */
export async function statInput(path: string): ReturnType<typeof stat> {
  return stat(path).catch((error: unknown) => {
    throw isErrno(error, "ENOENT") ? usageError(`there is no ${path}`) : error;
  });
}

/**
 * Reads a small file, or standard input for `-`.
 * @throws ExitError for wrong usage if it cannot be read, or is longer than `max` bytes.
 */
export async function readInput(path: string, max: number): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  let length = 0;
  try {
    for await (const piece of path === "-" ? process.stdin : createReadStream(path)) {
      length += piece.length;
      if (length > max) break;
      pieces.push(piece);
    }
  } catch (error) {
    throw usageError(`cannot read ${path}: ${messageOf(error)}`);
  }
  if (length > max) throw usageError(`${path} is longer than ${max} bytes`);
  return Buffer.concat(pieces);
}

/** The name of an input for messages. */
export function inputName(path: string): string {
  return path === "-" ? "standard input" : path;
}

/**
 * Whether `path` can be read only once: standard input for `-`, or a pipe.
 * @throws ExitError for wrong usage if it does not exist, or is standard input on a terminal.
 */
async function isStream(path: string): Promise<boolean> {
  if (path === "-" && isatty(0))
    throw usageError("standard input is a terminal: redirect it, or name a file instead of -");
  if (path === "-") return true;
  const found = await statInput(path);
  return !found.isFile() && !found.isDirectory();
}

/**
 * Passes a whole file or stream to `take`, at most 1 MiB at a time. For a file, it shows the
 * progress.
 */
export async function readPieces(path: string, take: (piece: Uint8Array) => void): Promise<void> {
  const size = (await isStream(path)) ? undefined : (await stat(path)).size;
  const progress = new Progress(`reading ${basename(path)}`);
  const pieces: AsyncIterable<Uint8Array> =
    path === "-" ? process.stdin : createReadStream(path, { highWaterMark: PIECE_BYTES });
  let bytes = 0;
  try {
    for await (const piece of pieces) {
      take(piece);
      bytes += piece.length;
      if (size !== undefined) progress.update(bytes, size);
    }
  } finally {
    progress.end();
  }
}

/** @throws ExitError as `isStream` does. */
export async function openImport(path: string): Promise<ImportSource> {
  return {
    name: inputName(path),
    path: (await isStream(path)) ? undefined : path,
    read: (take) => readPieces(path, take),
  };
}

/** @throws ExitError if the node could not use files that this process makes. */
export async function checkOwner(directory: string): Promise<void> {
  const { uid } = await stat(directory);
  if (process.getuid?.() !== 0 || uid === 0) return;
  throw usageError(
    `${directory} belongs to user ${uid}, who could not use what root makes there: run this as that user, as with sudo -u '#${uid}'`,
  );
}

/**
 * Reads a list of sequences from a file, or from standard input for `-`. Prints how it was read,
 * and warnings about doubtful lines, on stderr.
 * @throws ExitError for wrong usage, naming the line.
 */
export async function readSequenceFile(path: string): Promise<NamedLines> {
  const name = inputName(path);
  const { readSequenceLines } = await import("../../recovery/lists/reader.ts"); // loads the CSV library
  const { sequences, layout, warnings } = readSequenceLines(
    name,
    await readInput(path, LIST_BYTES_MAX),
  );
  if (layout !== undefined) process.stderr.write(`${layout}\n`);
  for (const warning of warnings) process.stderr.write(`warning: ${warning}\n`);
  return { name, sequences };
}
