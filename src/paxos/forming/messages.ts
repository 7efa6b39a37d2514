/**
 * The messages of nodes that belong to no cluster yet, and the reply of a node that does (rule I7).
 * The sender of a message is identified by the transport.
 */

import {
  type Codec,
  createCodec,
  list,
  optional,
  record,
  type Shape,
  union,
} from "../../lib/base/encoding/shape.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import {
  addressShape,
  type Configuration,
  configurationShape,
  nodeIdShape,
  randomId,
  VOTERS_MAX,
} from "../core/model/configuration.ts";
import { type Charter, charterShape } from "./charter.ts";

/** A node in the static list of peers. */
export interface ListedNode {
  readonly id: NodeId;
  /** The HOST:PORT on which the node listens for its peers. */
  readonly address: string;
}

/** The sender belongs to no cluster, and was started with this list. */
export interface FormHelloMessage {
  readonly type: "form-hello";
  /** The sender's peer list, sorted by id. */
  readonly list: readonly ListedNode[];
  /**
   * The storage id in the latest hello that the sender received from the receiver's node. If it is
   * the receiver's own, the receiver knows that messages to the sender's listed address reach the
   * sender.
   */
  readonly heard?: string | undefined;
}

/**
 * The sender has pledged its disk to this charter, and requests that the receiver do the same. It
 * is sent only once the sender's pledge is durable.
 */
export interface FormPledgeMessage {
  readonly type: "form-pledge";
  readonly charter: Charter;
}

/**
 * A reply to `form-pledge`: the sender is pledged to the same charter. It is sent only once that
 * pledge is durable.
 */
export interface PledgedMessage {
  readonly type: "pledged";
  readonly clusterId: string;
}

/**
 * A reply to `form-pledge`: the sender is irrevocably pledged to another charter. It is sent only
 * once that pledge is durable.
 */
export interface ConflictMessage {
  readonly type: "conflict";
  /** The cluster id of the charter that the sender is pledged to. */
  readonly clusterId: string;
}

/**
 * Reports that the cluster is formed, with its current configuration. It is sent only once the
 * sender's formed state is durable.
 */
export interface FormedMessage {
  readonly type: "formed";
  readonly charter: Charter;
  readonly configuration: Configuration;
}

/** A message exchanged while a cluster is being formed (rule I7). */
export type FormingMessage =
  FormHelloMessage | FormPledgeMessage | PledgedMessage | ConflictMessage | FormedMessage;

const listedNodes: Shape<readonly ListedNode[]> = list(
  record<ListedNode>({ id: nodeIdShape, address: addressShape }),
  VOTERS_MAX,
);

/** The type numbers are part of the wire format and must never change. */
const message = union<FormingMessage, "type">("type", {
  "form-hello": [1, record({ list: listedNodes, heard: optional(randomId) })],
  "form-pledge": [2, record({ charter: charterShape })],
  pledged: [3, record({ clusterId: randomId })],
  conflict: [4, record({ clusterId: randomId })],
  formed: [5, record({ charter: charterShape, configuration: configurationShape })],
});

/** @throws OracleError TSO_WRONG_FORMAT, from both `encode` and `decode`, and no other error */
export const formingCodec: Codec<FormingMessage> = createCodec("a forming message", 1, message);
