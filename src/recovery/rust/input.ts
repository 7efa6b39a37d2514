/**
 * Reads the Rust tsoracle inputs of `tsoracle import`: the directory of a stopped server, or its
 * export receipt.
 */
import { open, readFile, stat } from "node:fs/promises";
import { decodeText } from "../../lib/base/encoding/text-file.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import {
  findRustDirectory,
  lockRustDirectory,
  readRustDirectory,
} from "../../oracle/drivers/rust/directory.ts";
import { convertRustState } from "../../oracle/drivers/rust/state.ts";
import type { OracleTables } from "../../oracle/rules/state.ts";
import type { Reporter } from "../reporter.ts";
import { decodeReceipt } from "./export-receipt.ts";

const RECEIPT_BYTES_MAX = 256 * 1024 * 1024;
const BRACE = 0x7b;

/**
 * Returns `undefined` if the file is not from Rust tsoracle. Does not modify the input.
 * @throws OracleError if a server is using the directory, or its contents are damaged
 */
export async function readRustInput(
  path: string,
  reporter: Reporter,
): Promise<OracleTables | undefined> {
  const found = await stat(path);
  if (found.isDirectory()) return readDirectory(path, reporter);
  if (!(await isJson(path))) return undefined;
  if (found.size > RECEIPT_BYTES_MAX) {
    throw usageError(`${path} is longer than ${RECEIPT_BYTES_MAX} bytes`);
  }
  const text = decodeText(path, await readFile(path));
  return convertRustState(decodeReceipt(path, text), Date.now());
}

async function readDirectory(directory: string, reporter: Reporter): Promise<OracleTables> {
  const place = { disk: nodeDisk, directory };
  const { stage } = await findRustDirectory(nodeDisk, directory);
  if (stage !== "original" && stage !== "sealed") {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `${directory} is not a Rust tsoracle directory. If it belongs to a node of this package, write its state to a file with \`tsoracle export\` and import that file`,
    );
  }
  const lock = await lockRustDirectory(nodeDisk, directory);
  try {
    const found = await findRustDirectory(nodeDisk, directory);
    const tables = await readRustDirectory(place, found, Date.now());
    reporter.note(
      `note: never start Rust tsoracle on ${directory} again: it would issue duplicate values`,
    );
    return tables;
  } finally {
    await lock.release();
  }
}

/** Whether the first visible ASCII byte is a brace. Exports and backups start with a letter. */
async function isJson(path: string): Promise<boolean> {
  const file = await open(path, "r");
  try {
    const { bytesRead, buffer } = await file.read(new Uint8Array(64), 0, 64, 0);
    return buffer.subarray(0, bytesRead).find((byte) => byte > 0x20 && byte < 0x7f) === BRACE;
  } finally {
    await file.close();
  }
}
