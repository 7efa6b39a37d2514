/**
 * Joins a running cluster (rule M8): asks its members, one after another, until one of them has
 * added this disk as a learner, or says why it never will be.
 */
import { invalidOption, messageOf } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { type Configuration, NO_NODE } from "../core/model/configuration.ts";
import type { Charter } from "../forming/charter.ts";
import { type Answer, answerCodec, type Question, questionCodec } from "../joining/messages.ts";
import { FORMATS, type PeerTransport } from "../transport/transport.ts";
import type { ResolvedJoin, ResolvedNodeOptions } from "./options.ts";

/** What a disk learns from the member that introduces it. */
export interface Introduction {
  readonly node: NodeId;
  readonly charter: Charter;
  readonly configuration: Configuration;
}

export interface JoinRunnerEvents {
  /**
   * There is a cluster. A node that also forms one with its peers must end that first.
   * @returns false if its disk is pledged already: then it does not join
   */
  readonly onFound: () => boolean;
  readonly onJoined: (introduction: Introduction) => void;
  /** The disk can never join as it is. */
  readonly onFault: (fault: unknown) => void;
}

/** Pause between two rounds of questions, ms. */
const ROUND_MS = 500;
/** Time for an answer: a change of the members takes some rounds of messages. */
const ANSWER_MS = 10_000;
/** Time between two warnings about members that do not let this node join, ms. */
const WARN_EVERY_MS = 5_000;
/** Members that are asked at most: invitations and references add to them. */
const ADDRESSES_MAX = 64;

export class JoinRunner {
  readonly #options: ResolvedNodeOptions;
  readonly #join: ResolvedJoin;
  readonly #events: JoinRunnerEvents;
  readonly #transport: PeerTransport;
  readonly #addresses: Set<string>;
  /** By address, why it did not help. */
  readonly #problems = new Map<string, string>();
  /** Whether `onFound` has agreed. */
  #isFree = false;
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
    // all nodes may have the same list
    this.#addresses = new Set(join.through.filter((address) => address !== join.address));
    this.#warnedAt = options.timers.now();
  }

  /** What keeps this node from joining, in sentences. */
  get problems(): readonly string[] {
    // Those that form a cluster belong to none yet: that keeps no founder from forming one.
    const mayForm = !this.#isFree && this.#options.peers.length > 0;
    return mayForm ? [] : [...this.#problems.values()];
  }

  start(): void {
    void this.#run().catch((error: unknown) => {
      if (!this.#isStopped) this.#events.onFault(error);
    });
  }

  /** An operator has named members to ask. */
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
    if (!this.#isFree) {
      const answer = await this.#ask(address, { type: "member" });
      if (answer?.type !== "member" || this.#isStopped) return undefined;
      if (!this.#events.onFound()) return void this.stop();
      this.#isFree = true;
      this.#problems.clear();
    }
    const { storage, machine } = this.#options;
    const answer = await this.#ask(address, {
      type: "join",
      // An unformed disk may have been opened with the id of a founder, which is not its own.
      node: storage.founding.type === "formed" ? storage.node : NO_NODE,
      storageId: storage.storageId,
      // none for a disk with an id: it is known, and not added again
      address: this.#join.address ?? "",
      channels: machine.channels ?? [],
      formats: FORMATS,
    });
    if (answer?.type === "joined") return answer;
    if (answer?.type === "elsewhere") this.#add(answer.leader);
    if (answer?.type === "refused" && answer.kind === "final")
      throw invalidOption(`cannot join the cluster: ${answer.detail}`);
    return undefined;
  }

  async #ask(address: string, question: Question): Promise<Answer | undefined> {
    const { ask } = this.#transport;
    if (ask === undefined) throw invalidOption("this transport cannot ask a cluster to join it");
    try {
      const bytes = questionCodec.encode(question);
      const timeoutMs = ANSWER_MS;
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
    if (address !== this.#join.address && this.#addresses.size < ADDRESSES_MAX)
      this.#addresses.add(address);
  }

  #warn(): void {
    const { timers, logger } = this.#options;
    if (timers.now() < this.#warnedAt + WARN_EVERY_MS || this.problems.length === 0) return;
    this.#warnedAt = timers.now();
    logger.warn(
      { event: "join-waits", problems: this.problems.join("; ") },
      "no member has added this node yet",
    );
  }
}
