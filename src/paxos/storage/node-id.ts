/** The id of the node that a data directory belongs to. */
import { OracleError } from "../../base/errors.ts";
import { FOUNDER_ID_MAX, type NodeId } from "../../base/ids.ts";
import { integerOption } from "../../base/options.ts";
import { NO_NODE } from "../core/model/configuration.ts";
import type { NodeState } from "./node-state.ts";

/** The options of every storage engine that say whose directory it opens. */
export interface NodeIdOptions {
  /**
   * The id of this node, from 1 to 4,294,967,294. A directory that belongs to another node is
   * refused. Only a node that joins can go without: the cluster gives it an id.
   */
  readonly node?: number | undefined;
  /**
   * This node may join a running cluster. Its directory then has the id that the cluster gave it,
   * and `node` counts only if it founds one instead.
   * @defaultValue false
   */
  readonly join?: boolean | undefined;
}

/** What was asked for, checked. */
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
 * The id under which a disk is opened.
 * @param found what is on the disk; absent for a new one
 * @param place for the error: what belongs to the other node
 * @throws OracleError TSO_WRONG_FORMAT if the disk belongs to another node.
 */
export function nodeIdOn(
  found: Pick<NodeState, "node" | "founding"> | undefined,
  { node: wanted, join }: WantedNode,
  place: string,
): NodeId {
  const isFree = found === undefined || found.node === NO_NODE;
  if (isFree || (join && found.founding.type === "unformed"))
    return wanted ?? found?.node ?? NO_NODE;
  if (join || found.node === wanted) return found.node;
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    `${place} belongs to node ${found.node}, and this is node ${wanted}: use the directory of this node`,
  );
}
