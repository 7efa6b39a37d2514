/**
 * The requests that a non-member process sends to a node, and their responses. `peer-access.ts`
 * decides who may send those that change the membership.
 */

import {
  type Codec,
  createCodec,
  empty,
  list,
  oneOf,
  record,
  text,
  union,
  whole,
} from "../../lib/base/encoding/shape.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import {
  addressShape,
  type Configuration,
  configurationShape,
  type MemberChange,
  nodeIdShape,
  randomId,
} from "../core/model/configuration.ts";
import { type Charter, charterShape } from "../forming/charter.ts";
import { CHANNELS_MAX, FORMATS_MAX } from "../transport/transport.ts";

/** A request from a disk that wants to join, or that was added but lacks its first entries. */
export interface JoinQuestion {
  readonly type: "join";
  /** The id that the cluster has assigned to this disk, or 0 if it has none. */
  readonly node: NodeId;
  readonly storageId: string;
  /** The HOST:PORT at which the members can reach the node. */
  readonly address: string;
  /** `channels` and `formats` have the same meaning as in `PeerIdentity`. */
  readonly channels: readonly string[];
  readonly formats: readonly number[];
}

export type Question =
  | JoinQuestion
  /** Queries whether the node belongs to a cluster. */
  | { readonly type: "member" }
  | { readonly type: "change"; readonly change: MemberChange }
  /** Tells a node that is waiting to join which members to contact. */
  | { readonly type: "invite"; readonly members: readonly string[] };

/**
 * Whether a refused request can be retried:
 * - `final`: the request will never succeed.
 * - `later`: it may succeed once the state of the cluster has changed.
 * - `again`: it may succeed if it is retried shortly.
 * - `unknown`: the membership may have changed, or may still change.
 */
export type RefusalKind = "final" | "later" | "again" | "unknown";

export type Answer =
  /** The disk is a member. The configuration is the newest that the responding node knows. */
  | {
      readonly type: "joined";
      readonly node: NodeId;
      readonly charter: Charter;
      readonly configuration: Configuration;
    }
  | { readonly type: "member"; readonly clusterId: string }
  | { readonly type: "changed"; readonly configuration: Configuration }
  /** The response to `invite`. */
  | { readonly type: "invited" }
  /** A redirect to the leader's address. */
  | { readonly type: "elsewhere"; readonly leader: string }
  | { readonly type: "refused"; readonly kind: RefusalKind; readonly detail: string };

/** The maximum number of addresses in an invitation, which exceeds the maximum number of voters. */
const ADDRESSES_MAX = 64;

const ofMember = record<{ readonly id: NodeId }>({ id: nodeIdShape });
/** The type numbers are part of the wire format and must never change. */
const changes = {
  "add-learner": [1, record({ storageId: randomId, address: addressShape })],
  promote: [2, ofMember],
  demote: [3, ofMember],
  remove: [4, ofMember],
  "set-address": [5, record({ id: nodeIdShape, address: addressShape })],
} as const;
const change = union<MemberChange, "type">("type", changes);

const questions = {
  join: [
    1,
    record({
      node: nodeIdShape,
      storageId: randomId,
      address: addressShape,
      channels: list(text, CHANNELS_MAX),
      formats: list(whole(), FORMATS_MAX),
    }),
  ],
  member: [2, empty],
  change: [3, record({ change })],
  invite: [4, record({ members: list(addressShape, ADDRESSES_MAX) })],
} as const;
const question = union<Question, "type">("type", questions);

/** The types of all requests and changes, each of which needs an access rule. */
export const OPERATIONS: readonly string[] = Object.keys({ ...questions, ...changes });

const answer = union<Answer, "type">("type", {
  joined: [
    1,
    record({ node: nodeIdShape, charter: charterShape, configuration: configurationShape }),
  ],
  member: [2, record({ clusterId: randomId })],
  changed: [3, record({ configuration: configurationShape })],
  invited: [4, empty],
  elsewhere: [5, record({ leader: addressShape })],
  refused: [6, record({ kind: oneOf(["final", "later", "again", "unknown"]), detail: text })],
});

/** @throws OracleError TSO_WRONG_FORMAT, from both `encode` and `decode`, and no other error */
export const questionCodec: Codec<Question> = createCodec("a question to a node", 1, question);
/** Throws the same errors as `questionCodec`. */
export const answerCodec: Codec<Answer> = createCodec("an answer of a node", 1, answer);
