/** Kafka's client and three brokers with one partition, on virtual time. A broker's port is its ID. */
import type { Batch, Client, Connection } from "../../../../src/logs/kafka/client.ts";
import { extendTimers, IdleTimers } from "../../../../src/testing/failover/idle-timers.ts";

/** An isolated broker answers clients, but has lost the other brokers, and believes that it leads. */
export type BrokerState = "running" | "killed" | "frozen" | "isolated";

export const ADDRESSES = [0, 1, 2].map((port) => ({ host: "broker", port, nodeId: port }));

export class SimulatedKafka {
  readonly timers = extendTimers(new IdleTimers());
  readonly states: BrokerState[] = ["running", "running", "running"];
  readonly connections: SimulatedConnection[] = [];
  /** The messages that survive a failover. */
  readonly replicated: Batch[] = [];
  leader = { id: 0, epoch: 0 };

  elect(id: number): void {
    this.leader = { id, epoch: this.leader.epoch + 1 };
  }

  createClient(): Client {
    const client = {
      Connection: SimulatedConnection.bind(undefined, this),
      parseBroker: (address: unknown) => address,
      findErrorBy: () => undefined,
      metadataV12: defineRequest((broker) => this.#describe(broker)),
      produceV7: defineRequest((broker, acks: number, _: number, [sent]: [{ value: Buffer }]) =>
        this.#produce(broker, acks, sent.value),
      ),
      fetchV13: defineRequest((broker, ...fields: unknown[]) => {
        const [{ partitions }] = fields[6] as [{ partitions: [Wanted] }];
        return this.#fetch(broker, partitions[0]);
      }),
    };
    return client as unknown as Client;
  }

  #describe(broker: number) {
    const leaderId = this.states[broker] === "isolated" ? broker : this.leader.id;
    const partitions = [{ partitionIndex: 0, leaderId, leaderEpoch: this.leader.epoch }];
    return { brokers: ADDRESSES, topics: [{ topicId: "id", partitions }] };
  }

  #produce(broker: number, acks: number, value: Uint8Array) {
    const firstOffset = BigInt(this.replicated.length);
    if (broker === this.leader.id) {
      const records = [{ offsetDelta: 0, value }];
      this.replicated.push({
        attributes: 0,
        producerId: -1n,
        firstOffset,
        lastOffsetDelta: 0,
        records,
      });
    } else if (this.states[broker] !== "isolated" || acks === -1) {
      throw new Error("the message was not replicated");
    }
    return { responses: [{ partitionResponses: [{ baseOffset: firstOffset }] }] };
  }

  #fetch(broker: number, { currentLeaderEpoch, fetchOffset }: Wanted) {
    if (broker !== this.leader.id || ![-1, this.leader.epoch].includes(currentLeaderEpoch)) {
      throw new Error("the leader has changed");
    }
    const records = this.replicated.slice(Number(fetchOffset));
    return { responses: [{ partitions: [{ abortedTransactions: null, records }] }] };
  }
}

interface Wanted {
  readonly currentLeaderEpoch: number;
  readonly fetchOffset: bigint;
}

function defineRequest<Fields extends unknown[]>(
  answer: (broker: number, ...fields: Fields) => unknown,
) {
  const send = async (connection: SimulatedConnection, ...fields: Fields) =>
    answer(await connection.reachBroker(), ...fields);
  return { api: { async: send } };
}

class SimulatedConnection implements Connection {
  readonly socket = undefined;
  readonly #kafka: SimulatedKafka;
  readonly #timeoutMs: number;
  readonly #closed = new AbortController();
  #broker = -1;

  constructor(kafka: SimulatedKafka, _: string, { requestTimeout = 30_000 }) {
    this.#kafka = kafka;
    this.#timeoutMs = requestTimeout;
    kafka.connections.push(this);
  }

  connect(_: string, port: number): void {
    this.#broker = port;
  }

  /** Takes one round trip, and returns the broker's ID. */
  async reachBroker(): Promise<number> {
    const state = this.#kafka.states[this.#broker];
    await this.#kafka.timers.wait(state === "frozen" ? this.#timeoutMs : 1, this.#closed.signal);
    if (state === "frozen" || state === "killed") this.close();
    this.#closed.signal.throwIfAborted();
    return this.#broker;
  }

  isConnected(): boolean {
    return !this.#closed.signal.aborted;
  }

  on(): this {
    return this;
  }

  close(): void {
    this.#closed.abort();
  }
}
