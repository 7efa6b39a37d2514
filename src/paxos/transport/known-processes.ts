/**
 * Decides which process may act as a node. Only one process per disk is accepted: the one that
 * started last (rule I2).
 */
import type { NodeId } from "../../lib/base/ids.ts";
import { mark } from "../core/marks.ts";

/** The identity of a process. */
export interface ProcessIdentity {
  readonly node: NodeId;
  /** The id of its disk. */
  readonly storageId: string;
  /**
   * The number of times a process has started on this disk. It is durable before the process
   * connects to a peer.
   */
  readonly boot: number;
  /** A random number that each process generates at startup. */
  readonly nonce: number;
}

/**
 * The result of checking a process:
 * - `older-boot`: a later process was seen on that disk, so this one has exited, or its disk was
 *   rolled back.
 * - `duplicate-process`: two processes run on copies of one disk. Each may have votes that the
 *   other lacks, so both are refused until one of them is restarted.
 * - `too-many-disks`: more than `KNOWN_DISKS_MAX` disks have been seen.
 */
export type Admission = "accepted" | "older-boot" | "duplicate-process" | "too-many-disks";

/** The maximum number of disks that a process tracks, which is far more than a cluster has. */
export const KNOWN_DISKS_MAX = 1_024;

interface KnownProcess {
  readonly boot: number;
  readonly nonce: number;
  /** Whether two processes have presented this boot count. */
  disputed: boolean;
}

/**
 * Tracks the newest known process on each disk. Processes are keyed by disk rather than by node,
 * because the boot counts of different disks cannot be compared. Otherwise, a member that was once
 * started on the wrong directory could be refused permanently on its own directory. Nothing is
 * stored, because peers present their boot counts again after a restart.
 */
export class KnownProcesses {
  readonly #byDisk = new Map<string, KnownProcess>();
  /** Incremented whenever a previously accepted process may have to be refused. */
  changes = 0;

  /** An accepted process may be refused later, once another process is seen on its disk. */
  admit({ node, storageId, boot, nonce }: ProcessIdentity): Admission {
    const disk = diskOf(node, storageId);
    const known = this.#byDisk.get(disk);
    if (known === undefined && this.#byDisk.size >= KNOWN_DISKS_MAX) return "too-many-disks";
    if (known === undefined || boot > known.boot) {
      this.#byDisk.set(disk, { boot, nonce, disputed: false });
      this.changes += 1;
      return "accepted";
    }
    if (boot < known.boot) return "older-boot";
    if (nonce !== known.nonce) {
      mark("duplicate-process");
      known.disputed = true;
      this.changes += 1;
    }
    return known.disputed ? "duplicate-process" : "accepted";
  }

  /** The accepted process on a node's disk, if there is one. */
  accepted({
    node,
    storageId,
  }: Pick<ProcessIdentity, "node" | "storageId">):
    | Pick<ProcessIdentity, "boot" | "nonce">
    | undefined {
    const known = this.#byDisk.get(diskOf(node, storageId));
    return known === undefined || known.disputed ? undefined : known;
  }
}

function diskOf(node: NodeId, storageId: string): string {
  return `${node} ${storageId}`;
}
