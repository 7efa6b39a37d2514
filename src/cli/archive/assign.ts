/** `tsoracle archive assign`. */
import { assignArchive } from "../../app/archive/writing/assign.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { guardStorage } from "../../lib/disk/storage-error.ts";
import { print } from "../io/print.ts";
import { checkArchiveDir } from "./input.ts";

/** The command reads only the archive, so it cannot tell whether the cluster has stopped. */
const WARNINGS = [
  "if the cluster reports data-outdated, it now gives up the commands that it lacks, and skips their numbers. That is safe if a staging copy wrote them, or if you have restored an older backup on purpose",
  "if the data directories were rolled back instead, that is unsafe, because epochs can go back: restore the archives (docs/operations/application-recovery.md#if-the-data-is-outdated), or restart all clients",
];
const OLD_ARCHIVE_WARNING =
  "a release up to 0.11.0 has written this archive, so the numbers that getSeq has issued since its last base backup are issued again";

export async function assign(
  root: string,
  cluster: string,
  flags: { readonly json?: boolean },
): Promise<void> {
  await checkArchiveDir(root);
  const { clusterId: previous, supplement } = await guardStorage(root, () =>
    assignArchive(nodeDisk, root, cluster),
  );
  const warnings = supplement === undefined ? [...WARNINGS, OLD_ARCHIVE_WARNING] : WARNINGS;
  await print(flags, { directory: root, cluster, previous, warnings }, [
    previous === cluster
      ? `${root} already ends with cluster ${cluster}. Check that the node's problem has cleared`
      : `cluster ${cluster} may now continue ${root} after cluster ${previous}. Check that the node's problem has cleared`,
    ...warnings.map((warning) => `warning: ${warning}`),
  ]);
}
