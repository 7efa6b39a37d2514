/** Tracks the nodes that run on an empty disk (I1), or on an older copy of their own (I3). */
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { wentBack } from "../../../../src/testing/cluster/safety/disk.ts";
import type { ClusterNode, Disk, Waiting } from "../../../support/paxos/paxos-cluster.ts";

/** A rollback loses at most this many writes. */
export const LOST_WRITES_MAX = 3;

export class WrongDisks {
  /** The disks that are set aside. */
  readonly #own = new Map<NodeId, Disk>();
  /** By node, its disk after each of the latest writes whose loss a peer could notice. */
  readonly #copies: Pick<Disk, "image" | "entries">[][] = [];

  has({ id }: ClusterNode): boolean {
    return this.#own.has(id);
  }

  /**
   * A rolled-back disk completes no write, so it never claims more than the original disk holds.
   */
  isRolledBack({ id, disk }: ClusterNode): boolean {
    return this.#own.get(id)?.storageId === disk.storageId;
  }

  /**
   * No protocol is safe if the votes of a rolled-back disk arrive before a peer has noticed the
   * rollback (I4). Only the messages that reveal it therefore arrive.
   */
  isLost({ from, storageId, message }: Waiting): boolean {
    return (
      this.#own.get(from)?.storageId === storageId &&
      message.type !== "heartbeat" &&
      message.type !== "sync-request"
    );
  }

  onWritten(node: ClusterNode): void {
    if (this.has(node)) return;
    const { image, entries } = node.disk;
    const earlier = this.#copies[node.id]?.slice(-LOST_WRITES_MAX) ?? [];
    const previous = earlier.at(-1)?.image;
    if (previous !== undefined && !wentBack(previous, image)) return;
    this.#copies[node.id] = [...earlier, { image, entries: [...entries] }];
  }

  /** Returns a copy of the node's disk without its latest writes, if it has had that many. */
  copyWithout({ id, disk }: ClusterNode, writes: number): Disk {
    const { image, entries } = this.#copies[id]?.at(-1 - writes) ?? disk;
    return { ...disk, image, entries: [...entries], snapshots: new Map(disk.snapshots) };
  }

  setAside({ id, disk }: ClusterNode): void {
    this.#own.set(id, disk);
  }

  /** Gives a node that is down its own disk back. */
  restore(node: ClusterNode): void {
    const own = this.#own.get(node.id);
    if (own === undefined) return;
    this.#own.delete(node.id);
    own.boot = node.disk.boot;
    node.disk = own;
  }
}
