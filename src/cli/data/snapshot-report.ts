/** Verifies snapshots and exported files for `tsoracle snapshot inspect`. */
import { createHash } from "node:crypto";
import { OracleError } from "../../lib/base/errors.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { SnapshotReader } from "../../lib/disk/snapshot-format.ts";
import { counted } from "../../lib/platform/format.ts";
import { isLogDirectory } from "../../paxos/storage/directory.ts";
import { withStoppedLog } from "../../paxos/storage/offline/stopped-log.ts";
import { StateFileReader } from "../../recovery/backup-file.ts";
import { readChunks, statInput } from "../io/input-files.ts";
import { Progress } from "../io/progress.ts";

interface Inspection {
  /** The output for `--json`. */
  readonly report: object;
  /** The human-readable output. */
  readonly lines: readonly string[];
  /** A description of the damage, if any. */
  readonly fault?: string | undefined;
}

/** `path` is a snapshot, an exported file, or the directory of a stopped node. */
export async function inspectSnapshots(path: string): Promise<Inspection> {
  const found = await statInput(path);
  return found.isDirectory() ? inspectDirectory(path) : inspectFile(path);
}

async function inspectDirectory(directory: string): Promise<Inspection> {
  if (!(await isLogDirectory(nodeDisk, directory))) {
    throw usageError(
      `${directory} is not the data directory of a cluster node, so it has no snapshots`,
    );
  }
  const progress = new Progress("reading snapshots");
  const { node, snapshots, unusable, image } = await withStoppedLog(
    directory,
    progress.update,
    async (log) => log,
  );
  progress.end();
  const lines = snapshots.map(
    ({ id, slot, bytes, configuration, sha256 }) =>
      `${id}  through entry ${slot}, configuration ${configuration.version}, ${bytes} bytes, sha256 ${sha256}`,
  );
  const begins =
    image === undefined ? "no log yet" : `the log begins after entry ${image.compactedThrough}`;
  return {
    report: {
      kind: "snapshots of a node",
      node,
      snapshots,
      unusable,
      compactedThrough: image?.compactedThrough,
    },
    lines: [
      `node ${node}: ${counted(snapshots.length, "snapshot")}, ${begins}`,
      ...lines,
      ...unusable,
    ],
    fault: describeUnusable(snapshots, unusable),
  };
}

/** Summarises the reasons in `unusable`. Returns `undefined` if all snapshots are usable. */
export function describeUnusable(
  usable: readonly unknown[],
  unusable: readonly string[],
): string | undefined {
  return unusable.length === 0
    ? undefined
    : `${unusable.length} of ${counted(unusable.length + usable.length, "snapshot")} cannot be used: ${unusable[0]}`;
}

/**
 * Inspects a snapshot or an exported file. Both use the same container format, and differ only in
 * the contents of their chunks.
 */
async function inspectFile(path: string): Promise<Inspection> {
  const hash = createHash("sha256");
  const reader = new SnapshotReader();
  const exported = new StateFileReader({ keepsMachines: false });
  let bytes = 0;
  let largest = 0;
  let isExport = true;
  await readChunks(path, (data) => {
    hash.update(data);
    bytes += data.length;
    for (const chunk of reader.push(data)) largest = Math.max(largest, chunk.length);
    if (isExport) isExport = accepts(() => exported.push(data));
  });
  reader.end();
  const sha256 = hash.digest("hex");
  const { chunks } = reader;
  if (!isExport || !accepts(() => exported.finish())) {
    return {
      report: { kind: "snapshot", bytes, chunks, largest, sha256 },
      lines: [
        `a snapshot: ${counted(chunks, "chunk")}, the largest has ${largest} bytes, ${bytes} bytes in total`,
        `sha256 ${sha256}`,
        "ok: all chunk checksums are valid",
      ],
    };
  }
  const { head, application } = exported.finish();
  const machines = application && [...application.machines.keys()];
  const { running } = head;
  const entry = running?.entry === undefined ? "" : `, after entry ${running.entry}`;
  return {
    report: {
      kind: running === undefined ? "exported oracle" : "backup",
      ...head,
      machines,
      bytes,
      chunks,
      sha256,
    },
    lines: [
      `${running === undefined ? "an exported state" : "a backup of a running server"}: ${counted(head.sequences, "sequence")}, ${counted(head.leases, "lease")}, high water ${head.highWater} ms`,
      `exported at ${new Date(head.exportedAtMs).toISOString()}${entry}, ${bytes} bytes, sha256 ${sha256}`,
      ...(machines === undefined ? [] : [`machines: ${machines.join(", ") || "none"}`]),
      "ok: the entire file can be read",
    ],
  };
}

/** Whether `read` succeeds. */
function accepts(read: () => unknown): boolean {
  try {
    read();
    return true;
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    return false;
  }
}
