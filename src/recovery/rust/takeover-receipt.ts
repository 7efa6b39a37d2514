/**
 * The receipt of `tsoracle takeover`, which `tsoracle import` reads. It has one line for each
 * request to the old cluster and for each response, and is flushed before the next request.
 */
import { createHash, type Hash } from "node:crypto";
import { type FileHandle, open } from "node:fs/promises";
import { dirname } from "node:path";
import { readStrictJson } from "../../lib/base/encoding/strict-json.ts";
import { detectEncoding } from "../../lib/base/encoding/text-file.ts";
import { U64_MAX } from "../../lib/base/encoding/u64.ts";
import { type Epoch, epoch } from "../../lib/base/epoch.ts";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import { isErrno } from "../../lib/disk/disk.ts";
import { flushData } from "../../lib/disk/flush.ts";
import { closeToOthers, FILE_MODE } from "../../lib/disk/modes.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { DEFAULT_LIMITS } from "../../oracle/rules/limits.ts";
import { isSequenceKey } from "../../oracle/rules/sequence.ts";
import { OracleTables } from "../../oracle/rules/state.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";

const FORMAT_LINE = "tsoracle takeover, format 1";
/** 10,000 keys need 3 MB if no request is retried. */
const BYTES_MAX = 64 * 1024 * 1024;
/** The highest epoch that this package's epochs can still exceed. */
const EPOCH_MAX = BigInt(Number.MAX_SAFE_INTEGER - 2 ** 32) << 64n;

/** Numbers are stored as strings, because they can exceed the precision of JSON numbers. */
type Line =
  | { readonly from: readonly string[] }
  /** Written before the request. If no response follows, one number may have been consumed. */
  | { readonly asked: string }
  /** The request was rejected, so no number was consumed. */
  | { readonly refused: string }
  | { readonly sequence: string; readonly next: string }
  | { readonly highWaterMs: string; readonly epoch: string }
  /** Ends a complete receipt with the checksum of everything before this line. */
  | { readonly sha256: string };

export interface OldBound {
  /** The upper bound, in ms, on everything that the old cluster issued. */
  readonly highWater: number;
  /** The highest epoch that clients can have seen. */
  readonly epoch: Epoch;
}

/** The contents of a receipt. */
export class TakeoverAnswers {
  readonly from = new Set<string>();
  /** The next value of each sequence. */
  readonly next = new Map<string, bigint>();
  /** The number of requests without a response, by sequence key. */
  readonly lost = new Map<string, number>();
  bound: OldBound | undefined;
  isComplete = false;

  /** @throws Error if `line` is not a valid receipt line. */
  add(line: Line): void {
    this.isComplete = false;
    if ("from" in line) {
      for (const endpoint of line.from) this.from.add(endpoint);
    } else if ("asked" in line) {
      this.#lose(line.asked, 1);
    } else if ("refused" in line) {
      this.#lose(line.refused, -1);
    } else if ("sequence" in line) {
      this.next.set(parseKey(line.sequence), parseUnsigned(line.next, U64_MAX));
      this.#lose(line.sequence, -1);
    } else if ("highWaterMs" in line) {
      this.bound = {
        highWater: Number(parseUnsigned(line.highWaterMs, BigInt(PHYSICAL_MS_MAX))),
        epoch: epoch(parseUnsigned(line.epoch, EPOCH_MAX)),
      };
    } else if ("sha256" in line) {
      this.isComplete = true;
    } else {
      throw new Error("it is not a valid receipt line");
    }
  }

  #lose(key: string, count: 1 | -1): void {
    const lost = (this.lost.get(key) ?? 0) + count;
    if (lost > 0) this.lost.set(key, lost);
    else this.lost.delete(key);
  }
}

function parseKey(text: unknown): string {
  if (typeof text === "string" && isSequenceKey(text, DEFAULT_LIMITS)) return text;
  throw new Error(`${JSON.stringify(text)} is not a valid sequence key`);
}

function parseUnsigned(text: unknown, max: bigint): bigint {
  const value = typeof text === "string" && /^\d{1,39}$/.test(text) ? BigInt(text) : undefined;
  if (value === undefined || value > max) {
    throw new Error(`${JSON.stringify(text)} is not a whole number up to ${max}`);
  }
  return value;
}

/** A receipt that is open for appending. */
export class Receipt {
  readonly answers: TakeoverAnswers;
  /** When an earlier run last wrote to the file, in ms since 1970. */
  readonly writtenAtMs: number | undefined;
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #hash: Hash;
  #bytes: number;
  #waiting = "";

  private constructor(
    path: string,
    file: FileHandle,
    found: Found,
    writtenAtMs: number | undefined,
  ) {
    this.writtenAtMs = writtenAtMs;
    this.#path = path;
    this.#file = file;
    this.#hash = found.hash;
    this.#bytes = found.bytes;
    this.answers = found.answers;
  }

  /** Creates the file, or resumes the file of an earlier run. */
  static async open(path: string): Promise<Receipt> {
    const file = await open(path, "a+", FILE_MODE).catch((error: unknown) => {
      throw new ExitError(EXIT.failed, `cannot write ${path}: ${messageOf(error)}`);
    });
    try {
      const { mtimeMs } = await file.stat();
      const bytes = await file.readFile();
      const found = readLines(path, bytes);
      await closeToOthers(path);
      // Remove a partial line that a killed run left behind.
      if (found.bytes < bytes.length) await file.truncate(found.bytes);
      const receipt = new Receipt(path, file, found, found.bytes === 0 ? undefined : mtimeMs);
      if (found.bytes === 0) receipt.#waiting = `${FORMAT_LINE}\n`;
      await nodeDisk.syncDirectory(dirname(path));
      return receipt;
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  add(line: Line): void {
    this.answers.add(line);
    this.#waiting += `${JSON.stringify(line)}\n`;
  }

  /** Returns when everything that was added is durable. */
  async flush(): Promise<void> {
    const text = this.#waiting;
    if (text === "") return;
    this.#waiting = "";
    const { size } = await this.#file.stat();
    if (size !== this.#bytes) {
      throw new ExitError(
        EXIT.failed,
        `another process has written to ${this.#path}: only one run may use a receipt at a time`,
      );
    }
    try {
      await this.#file.appendFile(text);
      await flushData(this.#file);
    } catch (error) {
      throw new ExitError(
        EXIT.unknown,
        `cannot write ${this.#path}: ${messageOf(error)}. The last response is lost: free some disk space and run the command again`,
      );
    }
    this.#hash.update(text);
    this.#bytes += Buffer.byteLength(text);
  }

  /** Marks the receipt as complete by appending its checksum. */
  async complete(): Promise<void> {
    await this.flush();
    this.add({ sha256: this.#hash.copy().digest("hex") });
    await this.flush();
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}

interface Found {
  readonly answers: TakeoverAnswers;
  /** The total length of the complete lines. */
  readonly bytes: number;
  readonly hash: Hash;
}

/** @throws OracleError TSO_WRONG_FORMAT if the file is not a receipt, or is damaged. */
function readLines(path: string, bytes: Uint8Array): Found {
  const answers = new TakeoverAnswers();
  const hash = createHash("sha256");
  let at = 0;
  for (let number = 1; ; number++) {
    const end = bytes.indexOf(0x0a, at);
    if (end === -1) break;
    // The checksum ignores the byte order mark and carriage returns that a copy may have gained.
    const text = new TextDecoder().decode(bytes.subarray(at, end)).replace(/\r$/, "");
    try {
      if (number > 1) {
        const line = parseLine(text);
        answers.add(line);
        if ("sha256" in line && line.sha256 !== hash.copy().digest("hex")) {
          throw new Error("the checksum does not match the preceding lines");
        }
      } else if (text !== FORMAT_LINE) {
        throw new Error(`it is not "${FORMAT_LINE}" in UTF-8`);
      }
    } catch (error) {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${path} line ${number} cannot be used: ${messageOf(error)}`,
      );
    }
    hash.update(`${text}\n`);
    at = end + 1;
  }
  if (at === 0 && bytes.length > 0 && !isStartOfReceipt(bytes)) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${path} is not a receipt from \`tsoracle takeover\``,
    );
  }
  return { answers, bytes: at, hash };
}

function parseLine(text: string): Line {
  const line = readStrictJson(text, {
    depthMax: 2,
    describeRepeat: () => "a name appears twice",
    createError: (problem) => new Error(problem),
  });
  if (!isLine(line)) throw new Error("it is not a valid receipt line");
  return line;
}

/** `TakeoverAnswers.add` checks the fields. */
function isLine(value: unknown): value is Line {
  return typeof value === "object" && value !== null;
}

function isStartOfReceipt(bytes: Uint8Array): boolean {
  return `${FORMAT_LINE}\n`.startsWith(Buffer.from(bytes).toString("latin1"));
}

/**
 * Returns the state that continues from the old cluster, or `undefined` if the file is not a
 * receipt.
 * @throws OracleError TSO_WRONG_FORMAT if the receipt is damaged or incomplete.
 */
export async function readReceipt(path: string): Promise<OracleTables | undefined> {
  const bytes = await readIfReceipt(path);
  if (bytes === undefined) return undefined;
  const { answers, bytes: read } = readLines(path, bytes);
  const { bound, next, isComplete } = answers;
  if (bound === undefined || !isComplete || read < bytes.length) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${path} is incomplete: run the same \`tsoracle takeover\` command again`,
    );
  }
  const tables = new OracleTables();
  tables.change({ type: "high-water", highWater: bound.highWater });
  tables.change({ type: "fence", fence: bound.epoch });
  // Sequences in Rust tsoracle always start at 0.
  for (const [key, value] of next) tables.change({ type: "sequence", key, first: 0n, next: value });
  return tables;
}

/** Returns the receipt in UTF-8. */
async function readIfReceipt(path: string): Promise<Buffer | undefined> {
  let file: FileHandle;
  try {
    file = await open(path, "r");
  } catch (error) {
    if (isErrno(error, "EISDIR")) return undefined;
    throw error;
  }
  try {
    const stats = await file.stat();
    if (!stats.isFile() || stats.size > BYTES_MAX) return undefined;
    const start = Buffer.alloc(2 * (FORMAT_LINE.length + 1));
    await file.read(start, 0, start.length, 0);
    const decoder = new TextDecoder(detectEncoding(start));
    if (!decoder.decode(start).startsWith(FORMAT_LINE)) return undefined;
    return Buffer.from(decoder.decode(await file.readFile()));
  } finally {
    await file.close();
  }
}
