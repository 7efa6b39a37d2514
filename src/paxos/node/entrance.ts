/**
 * How a node comes into its cluster: its disk belongs to one already, it forms one with its peers
 * (rule I7), or it joins one that runs (rule M8).
 */
import { invalidOption } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Configuration } from "../core/model/configuration.ts";
import type { Charter } from "../forming/charter.ts";
import type { FormingMessage } from "../forming/messages.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import type { PeerIdentity, PeerTransport } from "../transport/transport.ts";
import { FormingRunner } from "./forming-runner.ts";
import { type Introduction, JoinRunner } from "./join-runner.ts";
import type { ResolvedNodeOptions } from "./options.ts";

export interface EntranceEvents {
  /**
   * The disk belongs to this cluster now, durably.
   * @param introduction the members as another node knows them, for a disk that has just joined
   */
  readonly onEntered: (charter: Charter, introduction: Configuration | undefined) => void;
  /** The node must stop: its disk failed, or it can never be part of the cluster. */
  readonly onFault: (fault: unknown) => void;
}

export class Entrance {
  readonly #options: ResolvedNodeOptions;
  readonly #events: EntranceEvents;
  /** Present while this node may still form a cluster. */
  #forming: FormingRunner | undefined;
  /** Present while it may still join one. */
  #joining: JoinRunner | undefined;
  #writing: Promise<void> | undefined;

  /** @throws OracleError TSO_INVALID_OPTION if the list of peers cannot form a cluster. */
  constructor(options: ResolvedNodeOptions, events: EntranceEvents) {
    const { storage, peers } = options;
    this.#options = options;
    this.#events = events;
    if (storage.founding.type === "formed" || peers.length === 0) return;
    this.#forming = new FormingRunner(options, {
      onFormed: (charter) => {
        this.#joining?.stop();
        events.onEntered(charter, undefined);
      },
      onOutsider: ({ detail }) => {
        // The members add it, unless this disk is bound to a cluster of its own.
        if (this.#joining === undefined || !this.#leaveForming())
          events.onFault(invalidOption(detail));
      },
      onFault: events.onFault,
    });
  }

  /** What keeps this node from a cluster, in sentences. */
  get problems(): readonly string[] {
    const forming = [...(this.#forming?.problems.values() ?? [])].map(({ detail }) => detail);
    return [...forming, ...(this.#joining?.problems ?? [])];
  }

  start(transport: PeerTransport): void {
    const { storage, join, logger } = this.#options;
    const { founding } = storage;
    // A disk that joined, and does not have the entry that added it, needs its introduction again.
    const isWaiting = join !== undefined && !knowsItself(storage);
    if (founding.type === "formed" && !isWaiting)
      return this.#events.onEntered(founding.charter, undefined);
    if (join !== undefined && founding.type !== "pledged") {
      this.#joining = new JoinRunner(
        this.#options,
        { join, transport },
        {
          onFound: () => this.#leaveForming(),
          onJoined: (introduction) => {
            this.#writing = this.#enter(introduction, transport).catch(this.#events.onFault);
          },
          onFault: this.#events.onFault,
        },
      );
      logger.info(
        {
          event: "cluster-joining",
          disk: storage.storageId,
          address: join.address,
          members: join.through.join(","),
        },
        join.through.length === 0
          ? `waiting to be added: run \`tsoracle admin add-learner ${join.address}\``
          : "looking for a cluster to join",
      );
      this.#joining.start();
    }
    this.#forming?.start(transport);
  }

  onForming(from: PeerIdentity, message: FormingMessage): void {
    this.#forming?.onMessage(from, message);
  }

  /** An operator has named members to join. @returns whether this node waits for that */
  invite(members: readonly string[]): boolean {
    this.#joining?.invite(members);
    return this.#joining !== undefined;
  }

  /** Returns once no write is in flight. */
  async stop(): Promise<void> {
    this.#joining?.stop();
    await this.#forming?.stop();
    await this.#writing;
  }

  /** @returns false if this disk is pledged to a charter, or about to be */
  #leaveForming(): boolean {
    if (this.#forming === undefined) return true;
    if (this.#forming.isPledged) return false;
    void this.#forming.stop();
    this.#forming = undefined;
    return true;
  }

  async #enter(
    { node, charter, configuration }: Introduction,
    transport: PeerTransport,
  ): Promise<void> {
    const { storage, logger } = this.#options;
    if (storage.founding.type !== "formed") await storage.found({ type: "formed", charter }, node);
    if (storage.node !== node)
      throw invalidOption(
        `the storage cannot join a cluster: it belongs to node ${storage.node}, and not to ${node}`,
      );
    transport.joinCluster(charter.clusterId, node);
    const lost = lostMember(configuration, node);
    if (lost !== undefined)
      logger.warn(
        { event: "disk-replaced", node, lost },
        `this node joined as learner ${node}, and node ${lost} had its address. If the disk of node ${lost} is lost, run \`tsoracle admin replace ${lost} ${node}\``,
      );
    this.#events.onEntered(charter, configuration);
  }
}

function knowsItself({
  node,
  storageId,
  configuration,
}: Pick<LogStorage, "node" | "storageId" | "configuration">): boolean {
  return (
    configuration?.members.some((each) => each.id === node && each.storageId === storageId) ?? false
  );
}

/** Another member at the address of `node`. */
function lostMember({ members }: Configuration, node: NodeId): NodeId | undefined {
  const address = members.find(({ id }) => id === node)?.address;
  return members.find((each) => each.id !== node && each.address === address)?.id;
}
