/** The place of a node in its cluster, as the flags of `tsoracle serve paxos` describe it. */
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { NodeId } from "../../base/ids.ts";
import type { ListedNode } from "../../paxos/forming/messages.ts";
import type { JoinOptions } from "../../paxos/node/options.ts";
import { isUnspecified } from "../../paxos/transport/address-kinds.ts";
import { addressOf, readNodeList } from "../options/node-addresses.ts";
import { parseAddress } from "../options/values.ts";
import type { ServePaxosFlags } from "./options.ts";

export interface Membership {
  /** As which founder it forms a cluster. Absent for a node that can only join one. */
  readonly node: NodeId | undefined;
  /**
   * All founders, including this node, with the addresses that they use for each other. Empty for a
   * node that can only join.
   */
  readonly peers: readonly ListedNode[];
  /** Each founder's address for clients. */
  readonly endpoints: ReadonlyMap<NodeId, string>;
  /** Where the other nodes reach this one, and where clients do. */
  readonly address: string;
  readonly endpoint: string;
  readonly listen: string;
  readonly dataDir: string;
  readonly join: JoinOptions | undefined;
}

/** In place of members to join: an operator names them later. */
const WAIT = "wait";

/** @throws ExitError for a flag that is missing, or lists that do not name the same nodes. */
export function resolveMembership(flags: ServePaxosFlags): Membership {
  const through = flags.join === undefined ? undefined : readMembers(flags.join);
  const isFounder = flags.peers !== undefined || flags.nodeId !== undefined || !through;
  const place = isFounder ? founderOf(flags) : joinerOf(flags);
  const address = reachable("--peer-advertise", flags.peerAdvertise ?? place.address);
  return {
    ...place,
    address,
    endpoint: reachable("--advertise", flags.advertise ?? place.endpoint),
    join: through && { through, address },
    dataDir: required("--data-dir <dir>", flags.dataDir),
  };
}

type Place = Omit<Membership, "join" | "dataDir">;

function founderOf(flags: ServePaxosFlags): Place {
  const form = "1=HOST:PORT,2=HOST:PORT,3=HOST:PORT";
  const node = required("--node-id <n>", flags.nodeId) as NodeId;
  const peers = readNodeList("--peers", required(`--peers ${form}`, flags.peers), node);
  const clients = readNodeList(
    "--tso-peers",
    required(`--tso-peers ${form}`, flags.tsoPeers),
    node,
  );
  const ids = (list: readonly ListedNode[]): string => list.map(({ id }) => id).join(", ");
  if (ids(peers) !== ids(clients))
    throw usageError(
      `--peers has nodes ${ids(peers)}, but --tso-peers has ${ids(clients)}: both must list the same nodes`,
    );
  const endpoint = addressOf(clients, node);
  return {
    node,
    peers,
    endpoints: new Map(clients.map(({ id, address }) => [id, address])),
    address: addressOf(peers, node),
    endpoint,
    listen: flags.listen ?? endpoint,
  };
}

/**
 * Where clients reach a member, by the lists. A node that has joined may have another id than the
 * one in the lists, so its address counts first.
 */
export function listedEndpoint(
  { peers, endpoints }: Pick<Membership, "peers" | "endpoints">,
  { id, address }: ListedNode,
): string | undefined {
  const listed = peers.find((each) => each.address === address)?.id ?? id;
  return endpoints.get(listed);
}

/** A new machine has no list: the others learn from it where it is. */
function joinerOf(flags: ServePaxosFlags): Place {
  const listen = required("--listen HOST:PORT", flags.listen);
  return {
    node: undefined,
    peers: [],
    endpoints: new Map(),
    address: required("--peer-listen HOST:PORT", flags.peerListen),
    endpoint: listen,
    listen,
  };
}

function readMembers(text: string): readonly string[] {
  if (text.trim() === WAIT) return [];
  return text.split(",").map((each) => {
    const address = each.trim();
    try {
      parseAddress(address);
    } catch (error) {
      throw usageError(`--join: ${messageOf(error)}`);
    }
    if (isReachable(address)) return address;
    throw usageError(`--join: no node can be reached at ${address}`);
  });
}

/** Whether it names a machine and a port. */
function isReachable(address: string): boolean {
  return !isUnspecified(address) && !/:0+$/.test(address);
}

/** @throws ExitError for an address that other machines cannot use */
function reachable(flag: string, address: string): string {
  if (isReachable(address)) return address;
  throw usageError(
    `other machines cannot reach this one at ${address}: add ${flag} HOST:PORT with its own address`,
  );
}

/** Commander's own check of mandatory options runs before the configuration file is read. */
function required<T>(flag: string, value: T | undefined): T {
  if (value === undefined) throw usageError(`${flag} is missing: \`serve paxos\` needs it`);
  return value;
}
