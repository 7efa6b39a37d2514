import { optional, packedOnce, record, type Shape, whole } from "../../lib/base/encoding/shape.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import { invariant } from "../../lib/base/invariant.ts";
import { NO_NODE, nodeIdShape } from "../core/model/configuration.ts";
import type { Image } from "../core/model/image.ts";
import { imageShape } from "../core/model/image-codec.ts";
import { sameCharter } from "../forming/charter.ts";
import { type Founding, foundingShape } from "../forming/founding.ts";

/**
 * All durable state of a node except its entries. It is small, and is written in full with every
 * batch.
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

/** Asserts that a disk may advance to `founding` (rule I7) and adopt the id `node` (rule M8). */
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
