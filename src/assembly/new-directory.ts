/** Checks a directory that has no log yet, before a node or `tsoracle init` puts files into it. */
import { formatName, NoData } from "../lib/base/first-start.ts";
import { quoteForShell } from "../lib/base/shell.ts";
import type { Disk } from "../lib/disk/disk.ts";
import { guardStorage } from "../lib/disk/storage-error.ts";
import { isUnusedFileDirectory } from "../oracle/drivers/file.ts";
import { checkLogDirectory } from "../paxos/storage/directory.ts";

/** @throws OracleError TSO_WRONG_FORMAT unless the directory is missing, empty or has only a permit */
export async function checkNewDirectory(disk: Disk, directory: string): Promise<void> {
  if (await isUnusedFileDirectory({ disk, directory })) {
    throw new NoData(
      "TSO_WRONG_FORMAT",
      `${formatName(directory)} was initialised for a single server, but a cluster node or an application needs \`tsoracle init\` with --cluster. Nothing was granted from this directory, so delete its files, and run \`tsoracle init --cluster --data-dir ${quoteForShell(directory)}\``,
    );
  }
  await guardStorage(directory, () => checkLogDirectory(disk, directory, "wal"));
}
