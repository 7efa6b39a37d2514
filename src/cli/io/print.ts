/** Output of the commands on stdout: plain values, one a line, or JSON. */
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { Timestamps } from "../../client/index.ts";
import { isErrno } from "../../disk/disk.ts";

/**
 * Prints `value` if JSON is wanted, else `lines`. It writes in chunks and waits for stdout after
 * each one, so that long output neither fills the memory nor is cut off when the process exits.
 */
export async function print(
  { json }: PrintFlags,
  value: object,
  lines: Iterable<unknown>,
): Promise<void> {
  await write(chunksOf(json === true ? [jsonOf(value)] : lines));
}

/**
 * As `print`, for what cannot be had again.
 * @throws what `lost` returns if not all of it was printed, also because its reader has gone.
 */
export async function printOnce(
  { json }: PrintFlags,
  value: object,
  lines: Iterable<unknown>,
  lost: (reason: unknown) => Error,
): Promise<void> {
  await writeAll(chunksOf(json === true ? [jsonOf(value)] : lines)).catch((error: unknown) => {
    throw lost(error);
  });
}

/** Prints each report when it comes. Returns after the last one, or when stdout is closed. */
export async function printEach(
  { json }: PrintFlags,
  reports: AsyncIterable<{ readonly value: object; readonly lines: readonly string[] }>,
): Promise<void> {
  async function* texts(): AsyncIterable<string> {
    for await (const { value, lines } of reports)
      yield `${json === true ? jsonOf(value) : lines.join("\n")}\n`;
  }
  await write(texts());
}

export interface ListLines<T> {
  readonly lineOf: (item: T, isFirst: boolean) => string;
  /** The last line, where the rest of the list could not be read. */
  readonly incompleteLine: (error: unknown) => string;
}

/**
 * Prints a list while it is read: a line for each item, or one JSON object with the list as `name`.
 */
export async function printList<T>(
  { json }: PrintFlags,
  name: string,
  pages: AsyncIterable<readonly T[]>,
  { lineOf, incompleteLine }: ListLines<T>,
): Promise<void> {
  let failure: { readonly error: unknown } | undefined;
  async function* lines(): AsyncIterable<string> {
    let hasBegun = false;
    try {
      for await (const page of pages) {
        const isFirst = (index: number): boolean => !hasBegun && index === 0;
        yield page.map((item, index) => `${lineOf(item, isFirst(index))}\n`).join("");
        hasBegun ||= page.length > 0;
      }
    } catch (error) {
      // thrown only after all of this is written: a stream that fails drops what it still holds
      failure = { error };
      if (hasBegun) yield `${incompleteLine(error)}\n`;
    }
  }
  async function* document(): AsyncIterable<string> {
    yield `{${JSON.stringify(name)}:[`;
    let separator = "";
    for await (const page of pages) {
      if (page.length === 0) continue;
      yield `${separator}${page.map((item) => JSON.stringify(item, Timestamps.bigintsAsText)).join(",")}`;
      separator = ",";
    }
    yield "]}\n";
  }
  await write(json === true ? document() : lines());
  // closing stdout early also ends `lines` with that error
  if (failure !== undefined && !isErrno(failure.error, "EPIPE")) throw failure.error;
}

interface PrintFlags {
  readonly json?: boolean | undefined;
}

export function jsonOf(value: object): string {
  return JSON.stringify(value, Timestamps.bigintsAsText);
}

/** A reader that closes the pipe early, as `head` does, is no error. */
async function write(texts: Iterable<string> | AsyncIterable<string>): Promise<void> {
  await writeAll(texts).catch((error: unknown) => {
    if (!isErrno(error, "EPIPE")) throw error;
  });
}

function writeAll(texts: Iterable<string> | AsyncIterable<string>): Promise<void> {
  return pipeline(Readable.from(texts), process.stdout, { end: false });
}

const CHUNK_LINES = 4_096;

function* chunksOf(lines: Iterable<unknown>): Iterable<string> {
  let chunk: string[] = [];
  for (const line of lines) {
    chunk.push(`${line}\n`);
    if (chunk.length < CHUNK_LINES) continue;
    yield chunk.join("");
    chunk = [];
  }
  yield chunk.join("");
}

/** Quotes a word only if a shell needs that. */
export function quoteForShell(word: string): string {
  return /^[\w./:,[\]@%+=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
