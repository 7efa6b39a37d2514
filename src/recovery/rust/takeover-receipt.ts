/**
 * What an old cluster has answered to `tsoracle takeover`: a line for each question and answer,
 * flushed before the next question. `tsoracle import` reads it.
 */
import { createHash, type Hash } from "node:crypto";
import { type FileHandle, open } from "node:fs/promises";
import { dirname } from "node:path";
import { U64_MAX } from "../../base/encoding/u64.ts";
import { type Epoch, epoch } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import { EXIT, ExitError } from "../../base/exit-codes.ts";
import { isErrno } from "../../disk/disk.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { DEFAULT_LIMITS } from "../../oracle/rules/limits.ts";
import { isSequenceKey } from "../../oracle/rules/sequence.ts";
import { OracleTables } from "../../oracle/rules/state.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";

const FORMAT_LINE = "tsoracle takeover, format 1";
/** 10,000 keys take 3 MB, if none was asked for twice. */
const BYTES_MAX = 64 * 1024 * 1024;
/** No epoch of ours can be above a higher one. */
const EPOCH_MAX = BigInt(Number.MAX_SAFE_INTEGER - 2 ** 32) << 64n;

/** Numbers are text: they may have more bits than those of JSON. */
type Line =
  | { readonly from: readonly string[] }
  /** Written before the question: without an answer, one number may be used up. */
  | { readonly asked: string }
  /** Nothing was taken. */
  | { readonly refused: string }
  | { readonly sequence: string; readonly next: string }
  | { readonly highWaterMs: string; readonly epoch: string }
  /** Ends a receipt that has all answers: the checksum of everything before this line. */
  | { readonly sha256: string };

export interface OldBound {
  /** Nothing later was granted, ms. */
  readonly highWater: number;
  /** The highest that clients can have seen. */
  readonly epoch: Epoch;
}

/** What a receipt says. */
export class Answers {
  readonly from = new Set<string>();
  /** The next value of each sequence. */
  readonly next = new Map<string, bigint>();
  /** How many questions about a sequence have no answer. */
  readonly lost = new Map<string, number>();
  bound: OldBound | undefined;
  isComplete = false;

  /** @throws Error for anything but a line of a receipt. */
  add(line: Line): void {
    this.isComplete = false;
    if ("from" in line) for (const endpoint of line.from) this.from.add(endpoint);
    else if ("asked" in line) this.#lose(line.asked, 1);
    else if ("refused" in line) this.#lose(line.refused, -1);
    else if ("sequence" in line) {
      this.next.set(keyOf(line.sequence), wholeOf(line.next, U64_MAX));
      this.#lose(line.sequence, -1);
    } else if ("highWaterMs" in line)
      this.bound = {
        highWater: Number(wholeOf(line.highWaterMs, BigInt(PHYSICAL_MS_MAX))),
        epoch: epoch(wholeOf(line.epoch, EPOCH_MAX)),
      };
    else if ("sha256" in line) this.isComplete = true;
    else throw new Error("it is none of a receipt");
  }

  #lose(key: string, count: 1 | -1): void {
    const lost = (this.lost.get(key) ?? 0) + count;
    if (lost > 0) this.lost.set(key, lost);
    else this.lost.delete(key);
  }
}

function keyOf(text: unknown): string {
  if (typeof text === "string" && isSequenceKey(text, DEFAULT_LIMITS)) return text;
  throw new Error(`${JSON.stringify(text)} is no key of a sequence`);
}

function wholeOf(text: unknown, max: bigint): bigint {
  const value = typeof text === "string" && /^\d{1,39}$/.test(text) ? BigInt(text) : undefined;
  if (value === undefined || value > max)
    throw new Error(`${JSON.stringify(text)} is not a whole number up to ${max}`);
  return value;
}

/** The receipt while questions are asked. */
export class Receipt {
  readonly answers: Answers;
  /** When an earlier run has written the last answer, ms since 1970. */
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

  /** Creates the file, or goes on with the one of an earlier run. */
  static async open(path: string): Promise<Receipt> {
    const file = await open(path, "a+").catch((error: unknown) => {
      throw new ExitError(EXIT.failed, `cannot write ${path}: ${messageOf(error)}`);
    });
    try {
      const { mtimeMs } = await file.stat();
      const bytes = await file.readFile();
      const found = readLines(path, bytes);
      // the end of a line that a killed run has begun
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
    if (size !== this.#bytes)
      throw new ExitError(
        EXIT.failed,
        `another process has written to ${this.#path}: let only one run use it`,
      );
    try {
      await this.#file.appendFile(text);
      await this.#file.datasync();
    } catch (error) {
      throw new ExitError(
        EXIT.unknown,
        `cannot write ${this.#path}: ${messageOf(error)}. The last answer is lost: run this again once there is room`,
      );
    }
    this.#hash.update(text);
    this.#bytes += Buffer.byteLength(text);
  }

  /** All answers are there. */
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
  readonly answers: Answers;
  /** Of the whole lines. */
  readonly bytes: number;
  readonly hash: Hash;
}

/** @throws OracleError TSO_WRONG_FORMAT for a file that is no receipt, or is damaged. */
function readLines(path: string, bytes: Uint8Array): Found {
  const answers = new Answers();
  const hash = createHash("sha256");
  let at = 0;
  for (let number = 1; ; number++) {
    const end = bytes.indexOf(0x0a, at);
    if (end === -1) break;
    const text = Buffer.from(bytes.subarray(at, end)).toString();
    try {
      if (number > 1) {
        const line: Line = JSON.parse(text);
        answers.add(line);
        if ("sha256" in line && line.sha256 !== hash.copy().digest("hex"))
          throw new Error("the checksum of the lines before it differs");
      } else if (text !== FORMAT_LINE) throw new Error(`it is not "${FORMAT_LINE}"`);
    } catch (error) {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${path} line ${number} cannot be used: ${messageOf(error)}`,
      );
    }
    hash.update(bytes.subarray(at, end + 1));
    at = end + 1;
  }
  if (at === 0 && bytes.length > 0 && !isStartOfReceipt(bytes))
    throw new OracleError("TSO_WRONG_FORMAT", `${path} is no receipt of \`tsoracle takeover\``);
  return { answers, bytes: at, hash };
}

function isStartOfReceipt(bytes: Uint8Array): boolean {
  return `${FORMAT_LINE}\n`.startsWith(Buffer.from(bytes).toString("latin1"));
}

/**
 * The state that goes on where the old cluster has ended; `undefined` if the file is no receipt.
 * @throws OracleError TSO_WRONG_FORMAT if it is damaged, or has not all answers yet.
 */
export async function readReceipt(path: string): Promise<OracleTables | undefined> {
  const bytes = await readIfReceipt(path);
  if (bytes === undefined) return undefined;
  const { answers, bytes: read } = readLines(path, bytes);
  const { bound, next, isComplete } = answers;
  if (bound === undefined || !isComplete || read < bytes.length)
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${path} has not all answers of the old cluster: run the same \`tsoracle takeover\` again`,
    );
  const tables = new OracleTables();
  tables.change({ type: "high-water", highWater: bound.highWater });
  tables.change({ type: "fence", fence: bound.epoch });
  // sequences of the original begin at 0
  for (const [key, value] of next) tables.change({ type: "sequence", key, first: 0n, next: value });
  return tables;
}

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
    const start = Buffer.alloc(FORMAT_LINE.length);
    await file.read(start, 0, start.length, 0);
    return start.toString() === FORMAT_LINE ? await file.readFile() : undefined;
  } finally {
    await file.close();
  }
}
