/**
 * The format of a base's *file of grants*, which has the sequences of a supplement that are too many
 * to rewrite with the range file. It is framed like a segment, and each item is a page. A later
 * state of a sequence replaces an earlier one. The file is only extended, or replaced by one with
 * the same states, so it also serves every earlier version of the range file.
 */
import { OracleError } from "../../../lib/base/errors.ts";
import { isErrno } from "../../../lib/disk/disk.ts";
import type { IssuedSequence } from "../../../machine/losses.ts";
import { type ArchivePlace, decodeBase, decodeGrants, toBasePath } from "./bases.ts";
import { encodeRecord, salvageRecords } from "./segments.ts";
import { pageCodec } from "./supplement.ts";

export interface Grants {
  /** The states of the sequences, oldest first. */
  readonly sequences: readonly IssuedSequence[];
  /** The number of the last whole write, or 0 if the base has no file of grants. */
  readonly writes: number;
}

/** The maximum number of sequences in a record, which is encoded without yielding. */
const RECORD_SEQUENCES = 4_096;

/** Yields the records of one write. Only the last has its number, as the position of its cursor. */
export function* encodeWrite(
  sequences: readonly IssuedSequence[],
  write: number,
): Generator<Uint8Array> {
  for (let at = 0; at < sequences.length; at += RECORD_SEQUENCES) {
    const position = at + RECORD_SEQUENCES >= sequences.length ? write : 0;
    const page = pageCodec.encode(sequences.slice(at, at + RECORD_SEQUENCES));
    yield encodeRecord({ seed: 0, after: { position, hash: 0 }, items: [page] });
  }
}

/** Decodes the records up to the first that is torn or damaged. */
export function decodeWrites(bytes: Uint8Array): Grants {
  const pages: (readonly IssuedSequence[])[] = [];
  let writes = 0;
  let end = 0;
  for (const { record, from, before } of salvageRecords(bytes)) {
    if (from !== end) break;
    end = before;
    pages.push(...record.items.map((item) => pageCodec.decode(item)));
    writes = Math.max(writes, record.after.position);
  }
  return { sequences: pages.flat(), writes };
}

/**
 * Reads the sequences of a base's supplement, which a running node may have extended.
 * @throws OracleError TSO_WRONG_FORMAT if a file is missing, truncated or damaged
 */
export async function readSupplement(
  { disk, root }: ArchivePlace,
  serial: number,
): Promise<Grants> {
  let path = toBasePath(root, serial, "range");
  try {
    const range = await disk.read(path);
    const needed = decodeBase(range).supplement?.writes;
    if (needed === undefined) return { sequences: decodeGrants(range), writes: 0 };
    path = toBasePath(root, serial, "changes");
    const grants = decodeWrites(await disk.read(path));
    if (grants.writes >= needed) return grants;
    throw new OracleError("TSO_WRONG_FORMAT", `it ends at write ${grants.writes} of ${needed}`);
  } catch (error) {
    if (!(error instanceof OracleError || isErrno(error, "ENOENT"))) throw error;
    const reason = error instanceof OracleError ? error.detail : "it is missing";
    throw new OracleError("TSO_WRONG_FORMAT", `${path} cannot be read: ${reason}`);
  }
}
