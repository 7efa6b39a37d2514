/** `tsoracle archive assign`. */
import { assignArchive } from "../../app/archive/writing/assign.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { guardStorage } from "../../lib/disk/storage-error.ts";
import { print } from "../io/print.ts";
import { checkArchiveDir } from "./input.ts";

/** The command reads only the archive, so it cannot tell whether the cluster has stopped. */
const WARNINGS = [
  "if the cluster reports data-outdated, it now accepts that loss. This is safe if a staging copy wrote the missing commands. For any other loss it is unsafe, for the reasons below: restore the archives instead (docs/operations/application-recovery.md#if-the-data-is-outdated)",
  "accepting a loss does not raise sequences past the numbers that getSeq has issued since the last base backup, so those are issued again",
  "accepting a loss does not raise epochs. Restart all clients, which may have cached higher ones",
];

export async function assign(
  root: string,
  cluster: string,
  flags: { readonly json?: boolean },
): Promise<void> {
  await checkArchiveDir(root);
  const { clusterId: previous } = await guardStorage(root, () =>
    assignArchive(nodeDisk, root, cluster),
  );
  await print(flags, { directory: root, cluster, previous, warnings: WARNINGS }, [
    previous === cluster
      ? `${root} already ends with cluster ${cluster}. Check that the node's problem has cleared`
      : `cluster ${cluster} may now continue ${root} after cluster ${previous}. Check that the node's problem has cleared`,
    ...WARNINGS.map((warning) => `warning: ${warning}`),
  ]);
}
