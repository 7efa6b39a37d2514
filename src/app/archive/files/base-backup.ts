/** Reads the backup file of a base. */
import { OracleError } from "../../../lib/base/errors.ts";
import { type Disk, isErrno } from "../../../lib/disk/disk.ts";
import { nodeDisk } from "../../../lib/disk/node-disk.ts";
import { readBackupOracle, StateFileReader } from "../../../recovery/backup-file.ts";
import { type ArchivePlace, type Base, toBasePath } from "./bases.ts";

const READ_BYTES = 256 * 1024;

/** Yields the bytes of a base's backup file, in chunks. */
export async function* streamBackup(
  disk: Disk,
  root: string,
  { serial }: Pick<Base, "serial">,
): AsyncIterable<Uint8Array> {
  const path = toBasePath(root, serial, "backup");
  for (let at = 0; ; at += READ_BYTES) {
    const bytes = await disk.readPart(path, at, READ_BYTES);
    yield bytes;
    if (bytes.length < READ_BYTES) return;
  }
}

/** Reads and verifies the backup file of a base. @throws OracleError TSO_WRONG_FORMAT */
export async function readBaseBackup(disk: Disk, root: string, base: Base) {
  const path = toBasePath(root, base.serial, "backup");
  const reader = new StateFileReader({
    keepsMachines: true,
    path: disk === nodeDisk ? path : undefined,
  });
  try {
    for await (const bytes of streamBackup(disk, root, base)) reader.push(bytes);
    const { tables, application } = reader.finish();
    if (application?.entry === base.entry) return { tables, application };
    throw new OracleError("TSO_WRONG_FORMAT", "it is another backup than its range file describes");
  } catch (cause) {
    return rethrowDamage(path, cause);
  }
}

/** Reads only the oracle's part of a base's backup file. @throws OracleError TSO_WRONG_FORMAT */
export function readBaseOracle({ disk, root }: ArchivePlace, base: Pick<Base, "serial">) {
  return readBackupOracle(streamBackup(disk, root, base)).catch((cause: unknown) =>
    rethrowDamage(toBasePath(root, base.serial, "backup"), cause),
  );
}

function rethrowDamage(path: string, cause: unknown): never {
  if (!(cause instanceof OracleError) && !isErrno(cause, "ENOENT")) throw cause;
  const reason = cause instanceof OracleError ? `is damaged: ${cause.detail}` : "is missing";
  throw new OracleError("TSO_WRONG_FORMAT", `the base backup ${path} ${reason}`, { cause });
}
