/** `tsoracle archive assign`. */
import { assignArchive } from "../../app/archive/writing/assign.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { guardStorage } from "../../disk/storage-error.ts";
import { print } from "../io/print.ts";
import { checkArchiveDir } from "./input.ts";

export async function assign(
  root: string,
  cluster: string,
  flags: { readonly json?: boolean },
): Promise<void> {
  await checkArchiveDir(root);
  const { clusterId: previous } = await guardStorage(root, () =>
    assignArchive(nodeDisk, root, cluster),
  );
  await print(flags, { directory: root, cluster, previous }, [
    previous === cluster
      ? `${root} already ends with cluster ${cluster}. If its data is outdated, it now accepts the loss, and continues after the archived numbers. Check that the node's problem has cleared`
      : `cluster ${cluster} may now continue ${root} after cluster ${previous}. Check that the node's problem has cleared`,
  ]);
}
