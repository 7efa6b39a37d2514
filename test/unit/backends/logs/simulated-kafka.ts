/** Kafka's client and three brokers with one partition, on virtual time. A broker's port is its ID. */
import type { Batch, Client, Connection } from "../../../../src/backends/logs/kafka/client.ts";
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
  /** The aborted transactions, each with the offset of the control batch that ends it. */
  readonly aborted: { producerId: bigint; firstOffset: bigint; lastOffset: bigint }[] = [];
  /** The offset before which the messages are deleted. It can be in the middle of a batch. */
  startOffset = 0n;
  batchesPerFetch = Number.POSITIVE_INFINITY;
  leader = { id: 0, epoch: 0 };

  get endOffset(): bigint {
    return findEnd(this.replicated.at(-1));
  }

  /** Stores one batch, and returns its first offset. */
  store(values: readonly Uint8Array[], { attributes = 0, producerId = -1n } = {}): bigint {
    const firstOffset = this.endOffset;
    const records = values.map((value, offsetDelta) => ({ offsetDelta, value }));
    const lastOffsetDelta = values.length - 1;
    this.replicated.push({ attributes, producerId, firstOffset, lastOffsetDelta, records });
    return firstOffset;
  }

  elect(id: number): void {
    this.leader = { id, epoch: this.leader.epoch + 1 };
  }

  createClient(): Client {
    const client = {
      Connection: SimulatedConnection.bind(undefined, this),
      parseBroker: (address: unknown) => address,
      findErrorBy: (error: Error, _: string, id: string) =>
        error.message === id ? error : undefined,
      listOffsetsV4: defineRequest(() => ({
        topics: [{ partitions: [{ offset: this.startOffset }] }],
      })),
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
    const firstOffset = this.endOffset;
    if (broker === this.leader.id) {
      this.store([value]);
    } else if (this.states[broker] !== "isolated" || acks === -1) {
      throw new Error("the message was not replicated");
    }
    return { responses: [{ partitionResponses: [{ baseOffset: firstOffset }] }] };
  }

  #fetch(broker: number, { currentLeaderEpoch, fetchOffset }: Wanted) {
    if (broker !== this.leader.id || ![-1, this.leader.epoch].includes(currentLeaderEpoch)) {
      throw new Error("the leader has changed");
    }
    if (fetchOffset < this.startOffset || fetchOffset > this.endOffset) {
      throw new Error("OFFSET_OUT_OF_RANGE");
    }
    const records = this.replicated
      .filter((batch) => findEnd(batch) > fetchOffset)
      .slice(0, this.batchesPerFetch);
    const end = findEnd(records.at(-1));
    const aborted = this.aborted.filter(
      (each) => each.lastOffset >= fetchOffset && each.firstOffset < end,
    );
    const abortedTransactions = aborted.length === 0 ? null : aborted;
    return { responses: [{ partitions: [{ abortedTransactions, records }] }] };
  }
}

function findEnd(batch: Batch | undefined): bigint {
  return batch === undefined ? 0n : batch.firstOffset + BigInt(batch.lastOffsetDelta + 1);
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
