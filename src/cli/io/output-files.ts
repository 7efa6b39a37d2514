/** Writes an export or a backup to a new file, or to standard output. */
import { fdatasyncSync, fstatSync, writeFileSync } from "node:fs";
import { isatty } from "node:tty";
import { escapeControls } from "../../lib/base/control-codes.ts";
import { messageOf } from "../../lib/base/errors.ts";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { isErrno } from "../../lib/disk/disk.ts";
import { type Chunks, writeNew } from "../../recovery/new-file.ts";
import { formatJson, print, printChunks } from "./print.ts";
import { printNote } from "./standard-streams.ts";

const STDOUT = 1;
/**
 * The number of bytes buffered before output starts. Most states are smaller, so a slow reader does
 * not hold up the server's copy, and a failed copy can be restarted.
 */
const READ_AHEAD_BYTES = 64 * 1024 * 1024;
const TEXT_CHUNK_LENGTH = 64 * 1024;

/** Returns the name by which messages refer to an output. */
export function outputName(path: string): string {
  return path === "-" ? "standard output" : path;
}

/** @throws ExitError with `EXIT.usage` if `path` is `-` and standard output is a terminal. */
export function checkOutput(path: string): void {
  if (path === "-" && isatty(STDOUT)) {
    throw usageError("standard output is a terminal: redirect it, or specify a file instead of -");
  }
}

/**
 * Creates the file at `path` atomically and durably, or writes to standard output for `-`.
 * @returns the size in bytes.
 * @throws an ExitError from `chunks` unchanged only if no output remains, so the caller can retry.
 */
export function writeOutput(path: string, chunks: Chunks): Promise<number> {
  return path === "-" ? writeStream(chunks) : writeNew(path, chunks);
}

/**
 * Like `writeOutput`, but output starts immediately, and its reader may close the pipe early.
 * @param texts records with their line ends. Only a terminal gets their control codes escaped.
 */
export async function writeText(path: string, texts: Iterable<string>): Promise<void> {
  const isTerminal = path === "-" && process.stdout.isTTY;
  function* chunks(): Iterable<Uint8Array> {
    let chunk = "";
    for (const text of texts) {
      chunk += isTerminal ? `${escapeControls(text.replace(/\r?\n$/, ""))}\n` : text;
      if (chunk.length < TEXT_CHUNK_LENGTH) continue;
      yield Buffer.from(chunk);
      chunk = "";
    }
    yield Buffer.from(chunk);
  }
  if (path !== "-") {
    await writeNew(path, chunks());
  }
  // As in `writeStream`, a partial write to a file must be an error.
  else if (process.stdout.fd === STDOUT && fstatSync(STDOUT).isFile()) {
    for (const chunk of chunks()) writeFileSync(STDOUT, chunk);
  } else {
    await printChunks(chunks());
  }
}

/** Like `print`, but writes to standard error if the data went to standard output. */
export async function printAlongside(
  path: string,
  ...[flags, value, lines]: Parameters<typeof print>
): Promise<void> {
  if (path !== "-") return print(flags, value, lines);
  for (const line of flags.json === true ? [formatJson(value)] : lines) printNote(String(line));
}

async function writeStream(chunks: Chunks): Promise<number> {
  let bytes = 0;
  let hasBegun = false;
  async function* readAhead(): AsyncIterable<Uint8Array> {
    const held: Uint8Array[] = [];
    for await (const chunk of chunks) {
      bytes += chunk.length;
      held.push(new Uint8Array(chunk));
      hasBegun ||= bytes > READ_AHEAD_BYTES;
      if (hasBegun) yield* held.splice(0);
    }
    hasBegun = true;
    yield* held;
  }
  try {
    if (fstatSync(STDOUT).isFile()) {
      // `process.stdout` ignores a partial write to a file, which happens on a full disk.
      for await (const chunk of readAhead()) writeFileSync(STDOUT, chunk);
      fdatasyncSync(STDOUT);
    } else {
      await writePipe(readAhead());
    }
    return bytes;
  } catch (error) {
    if (!hasBegun) throw error;
    const reason = isErrno(error, "EPIPE") ? "the reader closed the pipe" : messageOf(error);
    throw new ExitError(
      EXIT.failed,
      `standard output is incomplete and cannot be imported: ${reason}`,
    );
  }
}

/** Resolves when the operating system has accepted the last byte. */
async function writePipe(chunks: AsyncIterable<Uint8Array>): Promise<void> {
  process.stdout.on("error", () => undefined); // The write callback receives the error.
  for await (const chunk of chunks) {
    await new Promise<void>((resolve, reject) => {
      process.stdout.write(chunk, (error) => (error ? reject(error) : resolve()));
    });
  }
}
