/**
 * Decides which process may act as a node: only one per disk at a time, the one that started last
 * (rule I2).
 */
import type { NodeId } from "../../base/ids.ts";
import { mark } from "../../base/marks.ts";

/** How a process identifies itself. */
export interface ProcessIdentity {
  readonly node: NodeId;
  /** The id of its disk. */
  readonly storageId: string;
  /** Number of processes so far on its disk; durable before the process connects to a peer. */
  readonly boot: number;
  /** Drawn at random by each process. */
  readonly nonce: number;
}

/**
 * `older-boot`: a later process was seen on that disk, so this one has ended, or its disk was
 * rolled back. `duplicate-process`: two processes run on copies of one disk. Each may have votes
 * that the other lacks, so both are refused until one of them is restarted. `too-many-disks`: more
 * than `SESSIONS_MAX` disks were seen.
 */
export type Admission = "accepted" | "older-boot" | "duplicate-process" | "too-many-disks";

/**
 * Disks that one process remembers at most: many more than a cluster has.
 */
export const SESSIONS_MAX = 1_024;

interface Session {
  readonly boot: number;
  readonly nonce: number;
  /** Two processes claim this boot. */
  disputed: boolean;
}

/**
 * The newest process on each disk, as far as this process has seen them. Kept by disk and not by
 * node, because boot counts of different disks cannot be compared: a member that was started once
 * on a wrong directory could otherwise be refused for ever on its own directory. Nothing is saved:
 * after a restart, peers present their boot counts again.
 */
export class Sessions {
  readonly #byDisk = new Map<string, Session>();
  /** Grows whenever a process that was accepted may be refused now. */
  changes = 0;

  /** An accepted process may be refused later, once another one was seen on its disk. */
  admit({ node, storageId, boot, nonce }: ProcessIdentity): Admission {
    const disk = diskOf(node, storageId);
    const known = this.#byDisk.get(disk);
    if (known === undefined && this.#byDisk.size >= SESSIONS_MAX) return "too-many-disks";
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
