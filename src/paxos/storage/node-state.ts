import { optional, packedOnce, record, type Shape, whole } from "../../base/encoding/shape.ts";
import type { NodeId } from "../../base/ids.ts";
import { invariant } from "../../base/invariant.ts";
import { NO_NODE, nodeIdShape } from "../core/model/configuration.ts";
import type { Recovered } from "../core/model/effects.ts";
import type { Entry } from "../core/model/entry.ts";
import type { Image } from "../core/model/image.ts";
import { imageShape } from "../core/model/image-codec.ts";
import { membersOf, sameCharter } from "../forming/charter.ts";
import { type Founding, foundingShape } from "../forming/founding.ts";
import { genesisOf } from "../forming/genesis.ts";

/**
 * All durable state of a node except its entries: small, and written as a whole with every batch.
 */
export interface NodeState {
  readonly node: NodeId;
  readonly boot: number;
  readonly founding: Founding;
  /** Present once the disk belongs to a cluster. */
  readonly image?: Image | undefined;
}

export const nodeStateShape: Shape<NodeState> = record<NodeState>({
  node: nodeIdShape,
  boot: whole(),
  founding: packedOnce(foundingShape),
  image: optional(imageShape),
});

/** The cluster that a disk belongs to, or is pledged to. */
export function clusterOf({ founding }: NodeState): string | undefined {
  return founding.type === "unformed" ? undefined : founding.charter.clusterId;
}

/**
 * The durable state of a node while its storage is open: what `LogStorage.founding`, `recovered`
 * and `found` need, the same for every engine that writes to disk.
 */
export class OpenNodeState {
  /** As it was last written. The engine replaces it after each write. */
  current: NodeState;
  readonly #storageId: string;
  /** Until the replica takes it. */
  #recovered: Recovered | undefined;

  /** @param log what opening the storage found; absent if the disk belongs to no cluster. */
  constructor(
    storageId: string,
    state: NodeState,
    log: Pick<Recovered, "runs" | "tail"> | undefined,
  ) {
    this.current = state;
    this.#storageId = storageId;
    if (log !== undefined) this.#setRecovered(log);
  }

  takeRecovered(): Recovered {
    const recovered = this.#recovered;
    invariant(
      recovered !== undefined,
      "a replica starts once, on a disk that belongs to a cluster",
      { founding: this.current.founding.type },
    );
    this.#recovered = undefined;
    return recovered;
  }

  /** @param write makes a state and the first entries of the log durable, and sets `current`. */
  async saveFounding(
    founding: Founding,
    node: NodeId,
    write: (state: NodeState, entries: readonly Entry[]) => Promise<void>,
  ): Promise<void> {
    assertCanFollow(this.current, founding, node);
    if (founding.type === "pledged") return write({ ...this.current, founding }, []);
    const { image, entries } = genesisOf(membersOf(founding.charter));
    await write({ ...this.current, node, founding, image }, entries);
    this.#setRecovered({
      runs: entries.map(({ slot: from, origin }) => ({ from, origin })),
      tail: entries,
    });
  }

  #setRecovered(log: Pick<Recovered, "runs" | "tail">): void {
    const { node, boot, image } = this.current;
    invariant(image !== undefined, "only a member's disk has a log");
    this.#recovered = { node, storageId: this.#storageId, boot, image, ...log };
  }
}

/** Checks that a disk may go on to `founding` (rule I7), and to the id `node` (rule M8). */
export function assertCanFollow(
  { founding: before, node: known }: Pick<NodeState, "founding" | "node">,
  founding: Founding,
  node: NodeId,
): asserts founding is Exclude<Founding, { readonly type: "unformed" }> {
  invariant(before.type !== "formed", "a disk that belongs to a cluster stays in it");
  invariant(founding.type !== "unformed", "a disk never becomes unformed again");
  invariant(
    before.type !== "pledged" || sameCharter(before.charter, founding.charter),
    "a pledge is never exchanged for another",
  );
  const joins = before.type === "unformed" && founding.type === "formed";
  invariant(node === known || joins, "only a disk that joins a cluster gets an id", { node });
  invariant(node !== NO_NODE, "a disk in a cluster has the id of its node");
}
