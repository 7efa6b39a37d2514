/**
 * Joins a running cluster (rule M8). Contacts the members in turn until one of them has added this
 * disk as a learner or has refused it permanently.
 */
import { invalidOption, messageOf } from "../../lib/base/errors.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import { FORMATS } from "../../lib/base/member-formats.ts";
import { type Configuration, NO_NODE } from "../core/model/configuration.ts";
import type { Charter } from "../forming/charter.ts";
import { type Answer, answerCodec, type Question, questionCodec } from "../joining/messages.ts";
import type { PeerTransport } from "../transport/transport.ts";
import type { ResolvedJoin, ResolvedNodeOptions } from "./options.ts";
import { describeMissingPermission } from "./permission.ts";

/** The information that a joining disk receives from a member. */
export interface Introduction {
  readonly node: NodeId;
  readonly charter: Charter;
  readonly configuration: Configuration;
}

export interface JoinRunnerEvents {
  /**
   * Called when a running cluster is found. A node that is also forming a cluster with its peers
   * must stop forming first.
   * @returns false if the disk is already pledged, in which case it does not join
   */
  readonly onFound: () => boolean;
  readonly onJoined: (introduction: Introduction) => void;
  /** Called if the disk can never join in its current state. */
  readonly onFault: (fault: unknown) => void;
}

/** The pause between two rounds of requests, in milliseconds. */
const ROUND_MS = 500;
/** The timeout of a request, in milliseconds. A membership change takes several round trips. */
const REQUEST_TIMEOUT_MS = 10_000;
/** The interval between warnings that this node has not been added, in milliseconds. */
const WARN_EVERY_MS = 5_000;
/** The maximum number of addresses to contact. Invitations and redirects add to the list. */
const ADDRESSES_MAX = 64;

export class JoinRunner {
  readonly #options: ResolvedNodeOptions;
  readonly #join: ResolvedJoin;
  readonly #events: JoinRunnerEvents;
  readonly #transport: PeerTransport;
  readonly #addresses: Set<string>;
  /** The latest failure at each address. */
  readonly #problems = new Map<string, string>();
  /** Whether `onFound` has returned true. */
  #hasFoundCluster = false;
  #warnedAt: number;
  #endPause: () => void = () => undefined;
  #isStopped = false;

  constructor(
    options: ResolvedNodeOptions,
    { join, transport }: { readonly join: ResolvedJoin; readonly transport: PeerTransport },
    events: JoinRunnerEvents,
  ) {
    this.#options = options;
    this.#join = join;
    this.#events = events;
    this.#transport = transport;
    // All nodes may share one list, so it can contain this node's own address.
    this.#addresses = new Set(join.through.filter((address) => address !== join.address));
    this.#warnedAt = options.timers.now();
  }

  /** Messages that explain why this node has not joined yet. */
  get problems(): readonly string[] {
    const failures = this.#listFailures();
    const isExplained = failures.length > 0 || this.#options.foundingObstacle !== undefined;
    const noData = isExplained ? this.#describeNoData() : undefined;
    return noData === undefined ? failures : [noData, ...failures];
  }

  /** Returns undefined if this node knows that its cluster exists. */
  #describeNoData(): string | undefined {
    const isUnknown = this.#options.storage.founding.type === "unformed" && !this.#hasFoundCluster;
    return isUnknown ? describeMissingPermission(this.#options) : undefined;
  }

  #listFailures(): readonly string[] {
    // Nodes that are still forming a cluster refuse join requests. That is expected, and is not
    // reported while this node may be one of the founders.
    const mayForm = !this.#hasFoundCluster && this.#options.peers.length > 0;
    return mayForm ? [] : [...this.#problems.values()];
  }

  start(): void {
    void this.#run().catch((error: unknown) => {
      if (!this.#isStopped) this.#events.onFault(error);
    });
  }

  /** Adds member addresses that an operator has supplied. */
  invite(members: readonly string[]): void {
    for (const address of members) this.#add(address);
    this.#endPause();
  }

  stop(): void {
    this.#isStopped = true;
    this.#endPause();
  }

  async #run(): Promise<void> {
    const { timers } = this.#options;
    while (!this.#isStopped) {
      for (const address of [...this.#addresses]) {
        const introduction = await this.#askAt(address);
        if (this.#isStopped) return;
        if (introduction === undefined) continue;
        this.stop();
        return this.#events.onJoined(introduction);
      }
      this.#warn();
      await new Promise<void>((resolve) => {
        const cancel = timers.after(ROUND_MS, resolve);
        this.#endPause = () => {
          cancel();
          resolve();
        };
      });
    }
  }

  /** @throws OracleError TSO_INVALID_OPTION if this disk can never join */
  async #askAt(address: string): Promise<Introduction | undefined> {
    if (!this.#hasFoundCluster) {
      const answer = await this.#ask(address, { type: "member" });
      if (answer?.type !== "member" || this.#isStopped) return undefined;
      if (!this.#events.onFound()) return void this.stop();
      this.#hasFoundCluster = true;
      this.#problems.clear();
    }
    const { storage, machine } = this.#options;
    const answer = await this.#ask(address, {
      type: "join",
      // An unformed disk may have been opened with a founder's id, which it must not join with.
      node: storage.founding.type === "formed" ? storage.node : NO_NODE,
      storageId: storage.storageId,
      // A disk that already has an id needs no address, because it is not added again.
      address: this.#join.address ?? "",
      channels: machine.channels ?? [],
      formats: FORMATS,
    });
    if (answer?.type === "joined") return answer;
    if (answer?.type === "elsewhere") this.#add(answer.leader);
    if (answer?.type === "refused" && answer.kind === "final") {
      throw invalidOption(`cannot join the cluster: ${answer.detail}`);
    }
    return undefined;
  }

  async #ask(address: string, question: Question): Promise<Answer | undefined> {
    const { ask } = this.#transport;
    if (ask === undefined) throw invalidOption("this transport does not support joining a cluster");
    try {
      const bytes = questionCodec.encode(question);
      const timeoutMs = REQUEST_TIMEOUT_MS;
      const answer = answerCodec.decode(
        await ask.call(this.#transport, { address, bytes, timeoutMs }),
      );
      if (answer.type === "refused") this.#problems.set(address, `${address}: ${answer.detail}`);
      else this.#problems.delete(address);
      return answer;
    } catch (error) {
      this.#problems.set(address, messageOf(error));
      return undefined;
    }
  }

  #add(address: string): void {
    if (address !== this.#join.address && this.#addresses.size < ADDRESSES_MAX) {
      this.#addresses.add(address);
    }
  }

  #warn(): void {
    const { timers, logger } = this.#options;
    const failures = this.#listFailures();
    if (timers.now() < this.#warnedAt + WARN_EVERY_MS || failures.length === 0) return;
    this.#warnedAt = timers.now();
    logger.warn(
      { event: "join-waits", problems: failures.join("; ") },
      this.#describeNoData() ?? "no member has added this node yet",
    );
  }
}
