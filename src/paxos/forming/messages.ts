/**
 * The messages of nodes that belong to no cluster yet, and the answer of one that does (rule I7).
 * The session of a message identifies its sender.
 */

import {
  type Codec,
  createCodec,
  list,
  optional,
  record,
  type Shape,
  union,
} from "../../base/encoding/shape.ts";
import type { NodeId } from "../../base/ids.ts";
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
  /** HOST:PORT of its peer listener. */
  readonly address: string;
}

/** The sender belongs to no cluster, and was started with this list. */
export interface FormHelloMessage {
  readonly type: "form-hello";
  /** Ascending by id. */
  readonly list: readonly ListedNode[];
  /**
   * The disk in the latest hello that the sender has received from the receiver's node. If it is
   * the receiver's own, the receiver knows that messages to the sender's listed address reach the
   * sender.
   */
  readonly heard?: string | undefined;
}

/**
 * The sender has pledged its disk to this charter, and asks the receiver to do the same. Sent only
 * once the sender's pledge is durable.
 */
export interface FormPledgeMessage {
  readonly type: "form-pledge";
  readonly charter: Charter;
}

/**
 * Answers a form-pledge: the sender is pledged to the same charter. Sent only once its pledge is
 * durable.
 */
export interface PledgedMessage {
  readonly type: "pledged";
  readonly clusterId: string;
}

/**
 * Answers a form-pledge: the sender is pledged to another charter, which it cannot change. Sent
 * only once its pledge is durable.
 */
export interface ConflictMessage {
  readonly type: "conflict";
  /** Of the charter that the sender is pledged to. */
  readonly clusterId: string;
}

/**
 * The cluster is formed, and these are its members now. Sent only once the sender's formed state is
 * durable.
 */
export interface FormedMessage {
  readonly type: "formed";
  readonly charter: Charter;
  readonly configuration: Configuration;
}

export type FormingMessage =
  | FormHelloMessage
  | FormPledgeMessage
  | PledgedMessage
  | ConflictMessage
  | FormedMessage;

const listedNodes: Shape<readonly ListedNode[]> = list(
  record<ListedNode>({ id: nodeIdShape, address: addressShape }),
  VOTERS_MAX,
);

/** The number of a type never changes. */
const message = union<FormingMessage, "type">("type", {
  "form-hello": [1, record({ list: listedNodes, heard: optional(randomId) })],
  "form-pledge": [2, record({ charter: charterShape })],
  pledged: [3, record({ clusterId: randomId })],
  conflict: [4, record({ clusterId: randomId })],
  formed: [5, record({ charter: charterShape, configuration: configurationShape })],
});

/** @throws OracleError TSO_WRONG_FORMAT, from `encode` too, and nothing else */
export const formingCodec: Codec<FormingMessage> = createCodec("a forming message", 1, message);
