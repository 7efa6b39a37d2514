/**
 * The members of a cluster. A new configuration is decided like any other entry, by a quorum of the
 * one before it. The first one comes from forming the cluster (rule I7).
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
} from "../../../base/encoding/shape.ts";
import type { NodeId, Slot } from "../../../base/ids.ts";

/** Voters at most. More of them make each write slower and gain little. */
export const VOTERS_MAX = 7;

/** The id of a disk that waits for one, from the cluster that it joins. */
export const NO_NODE = 0 as NodeId;

/** A member of the cluster, bound to one disk. */
export interface Member {
  readonly id: NodeId;
  /**
   * 128 random bits in hex, drawn when the disk was formatted. A wiped disk gets another id, so it
   * no longer belongs to this member.
   */
  readonly storageId: string;
  /** A learner receives the log like a voter, but counts in no quorum. */
  readonly role: "voter" | "learner";
  readonly address: string;
  /** The `prio` of this member's ballots. */
  readonly prio: number;
}

/** The members as of one slot of the log. */
export interface Configuration {
  /** Goes up by one with every change. 0: this node has no configuration yet. */
  readonly version: number;
  /** The slot of the entry that decided it. */
  readonly slot: Slot;
  /** Ascending by id. */
  readonly members: readonly Member[];
  /** The id of the next member to be added. Ids are never reused. */
  readonly nextNodeId: NodeId;
}

/** M1. One step from a configuration to the next: at most one voter comes or goes. */
export type MemberChange =
  /** A new disk gets the next id. */
  | { readonly type: "add-learner"; readonly storageId: string; readonly address: string }
  | { readonly type: "promote"; readonly id: NodeId }
  | { readonly type: "demote"; readonly id: NodeId }
  | { readonly type: "remove"; readonly id: NodeId }
  | { readonly type: "set-address"; readonly id: NodeId; readonly address: string };

/** Ids of the voters, ascending. */
export function votersOf(configuration: Configuration): readonly NodeId[] {
  return configuration.members.filter(({ role }) => role === "voter").map(({ id }) => id);
}

/** A majority of the voters. */
export function quorumOf(configuration: Configuration): number {
  return Math.floor(votersOf(configuration).length / 2) + 1;
}

/** Whether node `id` votes in this configuration with the disk `storageId` (rule I1). */
export function isVoter(configuration: Configuration, id: NodeId, storageId: string): boolean {
  return configuration.members.some(
    (member) => member.id === id && member.role === "voter" && member.storageId === storageId,
  );
}

/** Voters and learners. */
export const MEMBERS_MAX = 1_024;

export const nodeIdShape = whole(0xffff_ffff) as Shape<NodeId>;
export const slotShape = whole() as Shape<Slot>;

/** 128 bits in hex. */
export const randomId: Shape<string> = refined(text, (value) =>
  /^[0-9a-f]{32}$/.test(value) ? undefined : "expected 32 hex digits",
);

/** Longest HOST:PORT, in characters: 253 for the name, one for the colon, five for the port. */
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
 * What is wrong with a decoded configuration. Other code relies on these rules without checking
 * them.
 */
function faultOf({ members, nextNodeId }: Configuration): string | undefined {
  if (members.some(({ id }, index) => id <= (members[index - 1]?.id ?? 0)))
    return "expected members in the order of their ids, from 1";
  if (members.some(({ id }) => id >= nextNodeId))
    return `expected ids below the next one, ${nextNodeId}`;
  return members.filter(({ role }) => role === "voter").length > VOTERS_MAX
    ? `expected at most ${VOTERS_MAX} voters`
    : undefined;
}

export const configurationShape: Shape<Configuration> = refined(fields, faultOf);

/** Codec of the payload of a `config` entry. */
export const configurationCodec: Codec<Configuration> = createCodec(
  "a configuration",
  1,
  configurationShape,
);
