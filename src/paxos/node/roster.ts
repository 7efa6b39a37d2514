/** Tracks the addresses of a node's peers as the configuration changes. */
import type { NodeId } from "../../base/ids.ts";
import type { Configuration } from "../core/model/configuration.ts";
import type { Charter } from "../forming/charter.ts";
import { formatPeerList } from "../forming/member-list.ts";
import { isListMisleading, membersOf } from "./member-addresses.ts";
import type { ResolvedNodeOptions } from "./options.ts";

export class Roster {
  /** For a disk that has just joined, the configuration received from a member. */
  introduction: Configuration | undefined;
  readonly #options: ResolvedNodeOptions;
  readonly #setPeers: (peers: ReadonlyMap<NodeId, string>) => void;
  #addresses: readonly string[];
  /** Whether this node's removal from the cluster has been logged. */
  #isRemoved = false;

  constructor(
    options: ResolvedNodeOptions,
    setPeers: (peers: ReadonlyMap<NodeId, string>) => void,
  ) {
    this.#options = options;
    this.#setPeers = setPeers;
    this.#addresses = listAddresses(options);
  }

  /** The members' addresses, or the addresses in the options until the members are known. */
  get addresses(): readonly string[] {
    return this.#addresses;
  }

  get isRemoved(): boolean {
    return this.#isRemoved;
  }

  /** Adopts the members of `configuration`, unless the introduction is newer. */
  update(configuration: Configuration): void {
    const { introduction } = this;
    const isIntroduced = (introduction?.version ?? 0) > configuration.version;
    const newest = isIntroduced && introduction !== undefined ? introduction : configuration;
    if (!isIntroduced) this.#noteRemoval(configuration);
    const members = membersOf(newest, this.#options.storage.newAddresses);
    this.#addresses = members.map(({ address }) => address);
    this.#setPeers(new Map(members.map(({ id, address }) => [id, address])));
  }

  /** Logs the members with which the node starts, and warns if its peer list differs from them. */
  logStart(charter: Charter, stored: Configuration): void {
    const { storage, logger, peers, join, core } = this.#options;
    const members = membersOf(this.introduction ?? stored, storage.newAddresses);
    logger.info(
      {
        event: "cluster-joined",
        node: storage.node,
        cluster: charter.clusterId,
        members: formatPeerList(members),
        boot: storage.boot,
        electionTimeoutMs: core.electionTicks * core.tickMs,
      },
      "starting as a member of the cluster",
    );
    if (isListMisleading(peers, { members, canJoin: join !== undefined })) {
      logger.warn(
        { event: "peers-ignored", peers: formatPeerList(peers), members: formatPeerList(members) },
        "the peer list differs from the cluster's members and is ignored: use `tsoracle set-addresses` to change their addresses",
      );
    }
  }

  /**
   * A removed node keeps running, because the others may need its vote until every voter knows of
   * the removal.
   */
  #noteRemoval({ version, members, nextNodeId }: Configuration): void {
    const { storage, logger } = this.#options;
    if (this.#isRemoved || members.some(({ id }) => id === storage.node)) return;
    if (storage.node >= nextNodeId) return; // The configuration is older than this member.
    this.#isRemoved = true;
    logger.warn(
      { event: "removed", node: storage.node, configuration: version },
      "this node was removed from the cluster. Once `tsoracle admin remove` has finished, stop the node and delete its data directory",
    );
  }
}

function listAddresses({ peers, join }: ResolvedNodeOptions): readonly string[] {
  const own = join?.address === undefined ? [] : [join.address];
  return [...peers.map(({ address }) => address), ...(join?.through ?? []), ...own];
}
