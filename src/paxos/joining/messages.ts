/**
 * What a process that is no member asks a node, and the answers. Whoever can ask can change the
 * members, so the port for peers must be protected as `docs/operations/cluster.md` says.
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
} from "../../base/encoding/shape.ts";
import type { NodeId } from "../../base/ids.ts";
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

/** A disk that wants to be added, or that was added and does not have its first entries yet. */
export interface JoinQuestion {
  readonly type: "join";
  /** The id that the cluster has given to this disk; 0 if none. */
  readonly node: NodeId;
  readonly storageId: string;
  /** HOST:PORT where the members are to reach it. */
  readonly address: string;
  /** As in the claim of a peer. */
  readonly channels: readonly string[];
  readonly formats: readonly number[];
}

export type Question =
  | JoinQuestion
  /** Whether this node belongs to a cluster. */
  | { readonly type: "member" }
  | { readonly type: "change"; readonly change: MemberChange }
  /** To a node that waits to join: ask these members. */
  | { readonly type: "invite"; readonly members: readonly string[] };

/**
 * `final`: the same question will never be granted. `later`: it may be, once something has changed.
 * `again`: it may be in a moment. `unknown`: the members may have changed, or may still change.
 */
export type RefusalKind = "final" | "later" | "again" | "unknown";

export type Answer =
  /** The disk is a member. The configuration is the newest that the answering node knows. */
  | {
      readonly type: "joined";
      readonly node: NodeId;
      readonly charter: Charter;
      readonly configuration: Configuration;
    }
  | { readonly type: "member"; readonly clusterId: string }
  | { readonly type: "changed"; readonly configuration: Configuration }
  /** To an invitation. */
  | { readonly type: "invited" }
  /** Ask the leader, which is reached there. */
  | { readonly type: "elsewhere"; readonly leader: string }
  | { readonly type: "refused"; readonly kind: RefusalKind; readonly detail: string };

/** Addresses in an invitation: more than a cluster has voters. */
const ADDRESSES_MAX = 64;

const ofMember = record<{ readonly id: NodeId }>({ id: nodeIdShape });
/** The number of a type never changes. */
const change = union<MemberChange, "type">("type", {
  "add-learner": [1, record({ storageId: randomId, address: addressShape })],
  promote: [2, ofMember],
  demote: [3, ofMember],
  remove: [4, ofMember],
  "set-address": [5, record({ id: nodeIdShape, address: addressShape })],
});

const question = union<Question, "type">("type", {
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
});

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

/** @throws OracleError TSO_WRONG_FORMAT, from `encode` too, and nothing else */
export const questionCodec: Codec<Question> = createCodec("a question to a node", 1, question);
/** As `questionCodec`. */
export const answerCodec: Codec<Answer> = createCodec("an answer of a node", 1, answer);
