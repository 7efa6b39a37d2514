/**
 * The membership of a cluster. A new configuration is decided like any other entry, by a quorum of
 * the previous configuration. The first one is created when the cluster is formed (rule I7).
 */

import {
  type Codec,
  createCodec,
  list,
  oneOf,
  record,
  refined,
  type Shape,
  text,
  whole,
} from "../../../lib/base/encoding/shape.ts";
import type { NodeId, Slot } from "../../../lib/base/ids.ts";

/** The maximum number of voters. More would slow down every write for little benefit. */
export const VOTERS_MAX = 7;

/** The node id of a joining disk until the cluster assigns one. */
export const NO_NODE = 0 as NodeId;

/** A member of the cluster, bound to one disk. */
export interface Member {
  readonly id: NodeId;
  /**
   * The id of the member's disk: 128 random bits in hex, generated when its directory was created.
   * A wiped disk gets a new id, so it no longer belongs to this member.
   */
  readonly storageId: string;
  /** A learner receives the log like a voter, but does not count towards a quorum. */
  readonly role: "voter" | "learner";
  readonly address: string;
  /** The `prio` of this member's ballots. */
  readonly prio: number;
}

/** The members as of one slot of the log. */
export interface Configuration {
  /** Increases by one with every change. It is 0 if this node has no configuration yet. */
  readonly version: number;
  /** The slot of the entry that decided it. */
  readonly slot: Slot;
  /** The members, sorted by id. */
  readonly members: readonly Member[];
  /** The id of the next member to be added. Ids are never reused. */
  readonly nextNodeId: NodeId;
}

/** A change from one configuration to the next. It adds or removes at most one voter (rule M1). */
export type MemberChange =
  /** Adds a new disk, which is assigned the next id. */
  | { readonly type: "add-learner"; readonly storageId: string; readonly address: string }
  | { readonly type: "promote"; readonly id: NodeId }
  | { readonly type: "demote"; readonly id: NodeId }
  | { readonly type: "remove"; readonly id: NodeId }
  | { readonly type: "set-address"; readonly id: NodeId; readonly address: string };

/** Returns the ids of the voters in ascending order. */
export function votersOf(configuration: Configuration): readonly NodeId[] {
  return configuration.members.filter(({ role }) => role === "voter").map(({ id }) => id);
}

/** Returns the size of a majority of the voters. */
export function quorumOf(configuration: Configuration): number {
  return Math.floor(votersOf(configuration).length / 2) + 1;
}

/** Whether node `id` votes in this configuration with the disk `storageId` (rule I1). */
export function isVoter(configuration: Configuration, id: NodeId, storageId: string): boolean {
  return configuration.members.some(
    (member) => member.id === id && member.role === "voter" && member.storageId === storageId,
  );
}

/** The maximum number of members, counting both voters and learners. */
export const MEMBERS_MAX = 1_024;

export const nodeIdShape = whole(0xffff_ffff) as Shape<NodeId>;
export const slotShape = whole() as Shape<Slot>;

/** 128 bits in hex. */
export const randomId: Shape<string> = refined(text, (value) =>
  /^[0-9a-f]{32}$/.test(value) ? undefined : "expected 32 hex digits",
);

/** The maximum length of HOST:PORT: 253 characters for the host, a colon, and 5 for the port. */
export const ADDRESS_LENGTH_MAX = 259;

export const addressShape: Shape<string> = refined(text, ({ length }) =>
  length <= ADDRESS_LENGTH_MAX
    ? undefined
    : `expected an address of at most ${ADDRESS_LENGTH_MAX} characters, got ${length}`,
);

const member = record<Member>({
  id: nodeIdShape,
  storageId: text,
  role: oneOf(["voter", "learner"]),
  address: text,
  prio: whole(0xffff),
});

const fields = record<Configuration>({
  version: whole(),
  slot: slotShape,
  members: list(member, MEMBERS_MAX),
  nextNodeId: nodeIdShape,
});

/**
 * Returns the validation error of a decoded configuration, if any. Other code relies on these rules
 * without checking them.
 */
function faultOf({ members, nextNodeId }: Configuration): string | undefined {
  if (members.some(({ id }, index) => id <= (members[index - 1]?.id ?? 0))) {
    return "expected members in the order of their ids, from 1";
  }
  if (members.some(({ id }) => id >= nextNodeId)) {
    return `expected ids below the next one, ${nextNodeId}`;
  }
  return members.filter(({ role }) => role === "voter").length > VOTERS_MAX
    ? `expected at most ${VOTERS_MAX} voters`
    : undefined;
}

export const configurationShape: Shape<Configuration> = refined(fields, faultOf);

/** The codec for the payload of a `config` entry. */
export const configurationCodec: Codec<Configuration> = createCodec(
  "a configuration",
  1,
  configurationShape,
);
