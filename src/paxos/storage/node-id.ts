/** The id of the node that a data directory belongs to. */
import { OracleError } from "../../lib/base/errors.ts";
import { FOUNDER_ID_MAX, type NodeId } from "../../lib/base/ids.ts";
import { integerOption } from "../../lib/base/options.ts";
import { NO_NODE } from "../core/model/configuration.ts";
import type { NodeState } from "./node-state.ts";

/** Options, common to all storage engines, that identify the node that owns the directory. */
export interface NodeIdOptions {
  /**
   * The id of this node, from 1 to 4,294,967,294. A directory that belongs to another node is
   * refused. Required unless `join` is true, in which case the cluster assigns an id.
   */
  readonly node?: number | undefined;
  /**
   * Allows this node to join a running cluster. The directory then keeps the id that the cluster
   * assigned, and `node` is used only if the node founds a cluster instead.
   * @defaultValue false
   */
  readonly join?: boolean | undefined;
}

/** The validated `NodeIdOptions`. */
export interface WantedNode {
  readonly node: NodeId | undefined;
  readonly join: boolean;
}

/** @throws OracleError TSO_INVALID_OPTION */
export function resolveNodeId({ node, join = false }: NodeIdOptions): WantedNode {
  if (node === undefined && join) return { node, join };
  const id = integerOption("node", node as number, { from: 1, through: FOUNDER_ID_MAX });
  return { node: id as NodeId, join };
}

/**
 * Returns the node id under which a disk is opened.
 * @param found the state on the disk, or undefined for a new disk
 * @param place the name of the directory or volume, for the error message
 * @throws OracleError TSO_WRONG_FORMAT if the disk belongs to another node.
 */
export function chooseNodeId(
  found: Pick<NodeState, "node" | "founding"> | undefined,
  { node: wanted, join }: WantedNode,
  place: string,
): NodeId {
  const isFree = found === undefined || found.node === NO_NODE;
  if (isFree || (join && found.founding.type === "unformed")) {
    return wanted ?? found?.node ?? NO_NODE;
  }
  if (join || found.node === wanted) return found.node;
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    `${place} belongs to node ${found.node}, but this is node ${wanted}: use this node's own directory`,
  );
}
