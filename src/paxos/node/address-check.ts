/** Checks a member's new address before the leader proposes it (rule M7). */

import { isWildcard } from "../../lib/base/host-port.ts";
import { isLoopback } from "../../lib/net/loopback.ts";
import type { Member } from "../core/model/configuration.ts";
import { isAddress } from "../forming/member-list.ts";
import type { PeerTransport } from "../transport/transport.ts";

export type AddressCheck =
  /** The member answers at the new address. */
  | { readonly type: "answers" }
  /** The member is down, and nothing else uses the new address. */
  | { readonly type: "down" }
  | { readonly type: "wrong"; readonly detail: string };

export interface AddressContext {
  readonly transport: PeerTransport;
  /** The members, with their effective addresses (see `member-addresses.ts`). */
  readonly members: readonly Member[];
  /** The storage id of the node that runs the check. */
  readonly storageId: string;
}

export async function probeAddress(
  { transport, members, storageId: own }: AddressContext,
  { id, storageId, address: current }: Member,
  address: string,
): Promise<AddressCheck> {
  if (!isAddress(address)) {
    return wrong(`"${address}" is not HOST:PORT, with a port from 1 to 65535`);
  }
  // The leader may be able to reach a loopback address even though no other machine can.
  const isLocal = isLoopback(address) && !members.some((each) => isLoopback(each.address));
  if (isWildcard(address) || (isLocal && members.length > 1)) {
    return wrong(`other machines cannot reach node ${id} at ${address}: use its own host`);
  }
  const listener = await transport.whoListens?.(address, { node: id, storageId });
  if (listener?.type === "same") return { type: "answers" };
  if (listener?.type === "another") {
    return wrong(`${address} is not the address of node ${id}: ${listener.who} answers there`);
  }
  if (listener?.type === "unknown") {
    return wrong(
      `something answers at ${address}, but not as node ${id} (${listener.reason}): use the port on which the node listens for its peers, not the one for clients`,
    );
  }
  const holder = members.find((each) => each.address === address);
  if (holder !== undefined) return wrong(`${address} is the address of node ${holder.id}`);
  const isUp =
    storageId === own || transport.links().some((to) => to.claim?.storageId === storageId);
  return isUp
    ? wrong(
        `nothing answers at ${address}, and node ${id} is running at ${current}: check the address, or restart the node at the new address first`,
      )
    : { type: "down" };
}

function wrong(detail: string): AddressCheck {
  return { type: "wrong", detail };
}
