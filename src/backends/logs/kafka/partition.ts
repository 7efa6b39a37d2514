/** Lends connections to the leader of the topic's partition, and looks it up again after a failure. */

import { formatHostPort } from "../../../lib/base/host-port.ts";
import type { Brokers } from "./brokers.ts";
import { type Address, type Connection, describeFailure } from "./client.ts";

/** A node appends, follows the log, checks a gap and trims concurrently. */
const IDLE_MAX = 4;

interface Leader extends Address {
  readonly topicId: string;
  readonly epoch: number;
}

/** A connection with one user at a time, because a waiting fetch blocks the requests behind it. */
export interface Link {
  readonly connection: Connection;
  readonly leader: Leader;
}

export class Partition {
  readonly brokers: Brokers;
  readonly topic: string;
  #leader: Leader | undefined;
  /** The unused connections to that leader. */
  readonly #idle: Link[] = [];
  #lookup: Promise<Leader> | undefined;

  constructor(brokers: Brokers, topic: string) {
    this.brokers = brokers;
    this.topic = topic;
  }

  /** Makes one attempt at a request. The node repeats what fails. */
  async request<T>(send: (connection: Connection) => Promise<T>): Promise<T> {
    const link = await this.acquire();
    try {
      return await send(link.connection);
    } catch (error) {
      throw this.onFailure(link.leader, error);
    } finally {
      this.release(link);
    }
  }

  async acquire(): Promise<Link> {
    for (let link = this.#idle.pop(); link !== undefined; link = this.#idle.pop()) {
      if (link.connection.isConnected()) return link;
      this.brokers.disconnect(link.connection);
    }
    const leader = this.#leader ?? (await this.#findLeader());
    try {
      return { leader, connection: await this.brokers.connect(leader) };
    } catch (error) {
      throw this.onFailure(leader, error);
    }
  }

  release(link: Link): void {
    if (link.leader === this.#leader && this.#idle.length < IDLE_MAX) this.#idle.push(link);
    else this.brokers.disconnect(link.connection);
  }

  /** Forgets a leader that has failed, and returns the error to report. */
  onFailure(leader: Leader, cause: unknown): Error {
    this.forget(leader);
    return new Error(`broker ${formatHostPort(leader)}: ${describeFailure(cause)}`, { cause });
  }

  /** Makes the next request look the leader up, unless that has happened since `leader` was found. */
  forget(leader: Leader): void {
    if (leader !== this.#leader) return;
    this.#leader = undefined;
    for (const { connection } of this.#idle.splice(0)) this.brokers.disconnect(connection);
  }

  #findLeader(): Promise<Leader> {
    this.#lookup ??= this.#lookUp();
    return this.#lookup;
  }

  async #lookUp(): Promise<Leader> {
    try {
      this.#leader = await this.brokers.askAny((connection) => this.#readLeader(connection));
      return this.#leader;
    } catch (cause) {
      const message = `cannot find the leader of the topic ${this.topic}: ${describeFailure(cause)}`;
      throw new Error(message, { cause });
    } finally {
      this.#lookup = undefined;
    }
  }

  async #readLeader(connection: Connection): Promise<Leader> {
    const { brokers, topics } = await this.brokers.readMetadata(connection, this.topic);
    const [topic] = topics;
    const partition = topic?.partitions.find(({ partitionIndex }) => partitionIndex === 0);
    const broker = brokers.find(({ nodeId }) => nodeId === partition?.leaderId);
    if (!topic || !partition || !broker) throw new Error("no running broker leads it");
    return { ...broker, topicId: topic.topicId, epoch: partition.leaderEpoch };
  }
}
