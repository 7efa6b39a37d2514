/** Where the members of the cluster are reached, this node included. */
import type { Configuration } from "../core/model/configuration.ts";
import { listOf, sameList } from "../forming/member-list.ts";
import type { ListedNode } from "../forming/messages.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import type { NewAddresses } from "../storage/new-addresses.ts";

/** The version of a cluster's first configuration, which has the founders of its charter. */
export const FIRST_VERSION = 1;

/**
 * Members with the addresses in force: those that `tsoracle set-addresses` has given them, until a
 * newer configuration is decided.
 */
export function membersOf<Member extends ListedNode>(
  { version, members }: { readonly version: number; readonly members: readonly Member[] },
  newAddresses: NewAddresses | undefined,
): readonly Member[] {
  if (newAddresses === undefined || version > newAddresses.version) return members;
  const addresses = new Map(newAddresses.list.map(({ id, address }) => [id, address]));
  return members.map((member) => ({
    ...member,
    address: addresses.get(member.id) ?? member.address,
  }));
}

/**
 * The members that this disk knows of, with the addresses in force. Undefined if it belongs to no
 * cluster: then only the list of peers names any.
 */
export function membersOn({
  founding,
  configuration,
  newAddresses,
}: Pick<LogStorage, "founding" | "newAddresses"> & {
  readonly configuration?: Pick<Configuration, "version" | "members"> | undefined;
}): readonly ListedNode[] | undefined {
  if (founding.type === "unformed") return undefined;
  const first = { version: FIRST_VERSION, members: listOf(founding.charter) };
  return membersOf<ListedNode>(configuration ?? first, newAddresses).map(({ id, address }) => ({
    id,
    address,
  }));
}

/**
 * Whether an operator must learn that the list of peers has no effect. Where a node can join, the
 * list is for the first start of the cluster: later members may have other ids, and there may be
 * more or fewer. An address that a member does not have is a mistake there, too.
 */
export function isListMisleading(
  peers: readonly ListedNode[],
  { members, canJoin }: { readonly members: readonly ListedNode[]; readonly canJoin: boolean },
): boolean {
  if (peers.length === 0) return false;
  if (!canJoin) return !sameList(members, peers);
  const addresses = new Set(members.map(({ address }) => address));
  return peers.some(
    ({ id, address }) => !addresses.has(address) && members.some((each) => each.id === id),
  );
}
