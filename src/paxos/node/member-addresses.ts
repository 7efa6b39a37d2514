/** Resolves the addresses of the cluster's members, including this node. */
import type { Configuration } from "../core/model/configuration.ts";
import { ALONE, listOf, sameList } from "../forming/member-list.ts";
import type { ListedNode } from "../forming/messages.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import type { NewAddresses } from "../storage/new-addresses.ts";

/** The version of a cluster's first configuration, whose members are the charter's founders. */
export const FIRST_VERSION = 1;

/**
 * Returns the members with their effective addresses. Addresses set by `tsoracle set-addresses`
 * override those of the configuration until a newer configuration is decided.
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
 * Returns the members recorded on this disk, with their effective addresses. Returns undefined if
 * the disk belongs to no cluster, in which case only the peer list is available.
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
 * Whether to warn the operator that the peer list is ignored. If nodes can join, the list applies
 * only to the first start of the cluster, so the ids and the number of members may legitimately
 * differ. Even then, it is a mistake to list a member under an address that no member has.
 */
export function isListMisleading(
  peers: readonly ListedNode[],
  { members, canJoin }: { readonly members: readonly ListedNode[]; readonly canJoin: boolean },
): boolean {
  if (peers.length === 0) return false;
  if (!canJoin) return !sameList(members, peers);
  const addresses = new Set(members.map(({ address }) => address));
  if (addresses.has(ALONE.address)) return false; // A sole member stores its address once it leads.
  return peers.some(
    ({ id, address }) => !addresses.has(address) && members.some((each) => each.id === id),
  );
}
