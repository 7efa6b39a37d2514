/**
 * Tracks the unformed peers that have sent hellos to this node, and whether each peer's disk can be
 * included in a charter (rule I7.3). Ages are counted in ticks.
 */
import type { NodeId } from "../../lib/base/ids.ts";
import type { HeardPeer } from "./effects.ts";

/**
 * A peer is forgotten after this many ticks without a hello, because its process may have exited
 * and its disk may be lost.
 */
export const HEARD_TICKS = 4;

export class HeardPeers {
  readonly #peers = new Map<NodeId, HeardPeer>();

  get all(): ReadonlyMap<NodeId, HeardPeer> {
    return this.#peers;
  }

  onTick(): void {
    for (const [node, peer] of this.#peers) {
      const age = peer.age + 1;
      if (age >= HEARD_TICKS) this.#peers.delete(node);
      else this.#peers.set(node, { ...peer, age, doubt: Math.max(0, peer.doubt - 1) });
    }
  }

  /**
   * Records a hello from `node`. If the same node was previously seen with another disk, either
   * disk may be the wrong one: a stray process is running, or the disk has been wiped. Neither is
   * used until only one of them has been seen for `HEARD_TICKS`.
   *
   * @returns the previous record of the peer.
   */
  note(node: NodeId, storageId: string, hearsUs: boolean): HeardPeer | undefined {
    const before = this.#peers.get(node);
    const isOther = before !== undefined && before.storageId !== storageId;
    const doubt = isOther ? HEARD_TICKS : (before?.doubt ?? 0);
    this.#peers.set(node, { storageId, hearsUs, age: 0, doubt });
    return before;
  }

  /** Whether a node other than `node` was seen with this disk. */
  isDiskOfOther(node: NodeId, storageId: string): boolean {
    for (const [id, peer] of this.#peers) {
      if (id !== node && peer.storageId === storageId) return true;
    }
    return false;
  }

  /**
   * Returns the disk to list for `node` in a charter. Returns undefined while the node is seen with
   * two disks, or while its process has not received this node's hellos, because the listed address
   * may then lead to another process.
   */
  diskOf(node: NodeId): string | undefined {
    const peer = this.#peers.get(node);
    return peer?.hearsUs && peer.doubt === 0 ? peer.storageId : undefined;
  }

  clear(): void {
    this.#peers.clear();
  }
}
