/**
 * Decodes formats 4 to 6, which earlier releases wrote to logs and journals. They are compact
 * encodings of format 3 for a batch of claims with the same key and count, and are converted to
 * format 3 here. Format 5 adds dates, and format 6 adds non-ASCII names.
 *
 * A replay must repeat the results that those releases returned, so this decoder must reject
 * exactly the same inputs as theirs.
 */
import { decodeUtf8Strict } from "../../../lib/base/encoding/bytes.ts";
import {
  epochShape,
  list,
  longBytes,
  optional,
  record,
  type Shape,
  text,
  u64,
  union,
  whole,
} from "../../../lib/base/encoding/shape.ts";
import { U64_MAX } from "../../../lib/base/encoding/u64.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { InvariantViolation } from "../../../lib/base/invariant.ts";
import { BATCH_FORMATS } from "../../../lib/base/member-formats.ts";
import { physicalMs, requestedMs } from "../shared-shapes.ts";
import type { ClaimRecorded } from "./claim.ts";
import type { ClaimBlocksCommand } from "./commands.ts";

type BatchFormat = (typeof BATCH_FORMATS)[number];

const CLAIMS_MAX = 8_192;
const NAME_BYTES_MAX = 255;
const DATE_BYTES = 6;

interface Batch {
  readonly key: string;
  readonly count: number;
  /**
   * Prefix-compressed names. Each has the length of the prefix that it shares with the previous
   * name, the length of its suffix, and the suffix.
   */
  readonly names: Uint8Array;
  /** The date of each name plus one, or 0 if it has no date. Little-endian. */
  readonly dates?: Uint8Array | undefined;
}

type BatchCommand = Batch & Omit<ClaimBlocksCommand, "requests">;
type BatchChange = Batch & {
  readonly type: "claims";
  readonly first: bigint;
  readonly atMs: number;
};

const count = whole(0xffff_ffff);
const COMMAND = {
  epoch: optional(epochShape),
  now: optional(requestedMs),
  key: text,
  count,
  names: longBytes,
};
const CHANGE = { key: text, first: u64, count, atMs: physicalMs, names: longBytes };

/** The tag and the fields of the command and of the change in each format. */
const COMMANDS = {
  4: [15, record(COMMAND)],
  5: [16, record({ ...COMMAND, dates: longBytes })],
  6: [17, record({ ...COMMAND, dates: optional(longBytes) })],
} as const;
const CHANGES = {
  4: [16, record(CHANGE)],
  5: [17, record({ ...CHANGE, dates: longBytes })],
  6: [18, record({ ...CHANGE, dates: optional(longBytes) })],
} as const;

/** Returns the read-only shape of a command in `format`. */
export function batchCommandShape(format: BatchFormat): Shape<ClaimBlocksCommand> {
  const shape = union<BatchCommand, "type">("type", { "claim-blocks": COMMANDS[format] });
  return readOnly((raw) => {
    const { type, epoch, now, ...batch } = shape.read(raw);
    const blocks = [{ key: batch.key, count: batch.count }];
    const requests = decodeClaims(batch, format).map((claim) => ({
      type: "claim" as const,
      blocks,
      ...claim,
    }));
    return { type, epoch, now, requests };
  });
}

/**
 * Returns the read-only shape of a list of changes in `format`. Besides the changes that `others`
 * decodes, the list may contain batches in that format or an earlier one.
 */
export function batchChangesShape<T>(
  format: BatchFormat,
  others: Shape<T>,
): Shape<readonly (T | ClaimRecorded)[]> {
  const change = readOnly((raw): readonly (T | ClaimRecorded)[] => {
    const found = BATCH_FORMATS.find(
      (each) => each <= format && Array.isArray(raw) && raw[0] === CHANGES[each][0],
    );
    return found === undefined ? [others.read(raw)] : readBatchChange(raw, found);
  });
  return readOnly((raw) => list(change).read(raw).flat());
}

function readBatchChange(raw: unknown, format: BatchFormat): readonly ClaimRecorded[] {
  const batch = union<BatchChange, "type">("type", { claims: CHANGES[format] }).read(raw);
  const { key, first, count, atMs } = batch;
  const claims = decodeClaims(batch, format);
  if (first + BigInt(count * claims.length) > U64_MAX) throw malformed("values beyond 2^64 - 1");
  return claims.map(({ name, ...date }, index) => ({
    type: "claim",
    key,
    name,
    claim: { first: first + BigInt(index * count), count, atMs, ...date },
  }));
}

function decodeClaims(
  { names, dates }: Batch,
  format: BatchFormat,
): readonly { readonly name: string; readonly sinceMs?: number }[] {
  const decoded = decodeNames(names, format);
  if (dates === undefined) return decoded.map((name) => ({ name }));
  if (dates.length !== DATE_BYTES * decoded.length) throw malformed("not one date for each name");
  return decoded.map((name, index) => {
    const stored = dates
      .subarray(DATE_BYTES * index, DATE_BYTES * (index + 1))
      .reduceRight((sum, byte) => sum * 256 + byte, 0);
    return stored === 0 ? { name } : { name, sinceMs: stored - 1 };
  });
}

function decodeNames(bytes: Uint8Array, format: BatchFormat): readonly string[] {
  const names: string[] = [];
  const current = new Uint8Array(NAME_BYTES_MAX);
  for (let at = 0, length = 0; at < bytes.length;) {
    const [shared = 0, rest = 0] = bytes.subarray(at, at + 2);
    const end = at + 2 + rest;
    if (shared > length || end > bytes.length) throw malformed("an incomplete name");
    length = shared + rest;
    if (length > NAME_BYTES_MAX) throw malformed(`a name of ${length} bytes`);
    current.set(bytes.subarray(at + 2, end), shared);
    const name = decodeUtf8Strict(current.subarray(0, length));
    if (name === undefined || (format < 6 && name.length !== length)) {
      throw malformed(`a name that is not ${format < 6 ? "ASCII" : "UTF-8"}`);
    }
    if (names.push(name) > CLAIMS_MAX) throw malformed(`more than ${CLAIMS_MAX} names`);
    at = end;
  }
  if (names.length === 0) throw malformed("no names");
  return names;
}

function readOnly<T>(read: (raw: unknown) => T): Shape<T> {
  const write = (): never => {
    throw new InvariantViolation("formats 4 to 6 are never written", {});
  };
  return { read, write };
}

function malformed(fault: string): OracleError {
  return new OracleError("TSO_WRONG_FORMAT", `a batch of claims has ${fault}`);
}
