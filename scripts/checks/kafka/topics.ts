/** Creates, watches and writes to topics with the plain client, and none of the backend's code. */
import { Admin, ProduceAcks, Producer } from "@platformatic/kafka";
import { waitUntil } from "../../../test/support/invoice-service.ts";

/** The settings of the command in docs/guides/kafka.md. */
export const SAFE_CONFIGS = {
  "min.insync.replicas": "2",
  "flush.messages": "1",
  "retention.ms": "-1",
};

export class Topics {
  readonly #addresses: string[];
  /** One client for each broker, because they learn of a change at different times. */
  readonly #admins;
  #appends = 0;

  constructor(addresses: string[]) {
    this.#addresses = addresses;
    this.#admins = addresses.map(
      (address) =>
        new Admin({ clientId: "check", bootstrapBrokers: [address], timeout: 25_000, retries: 0 }),
    );
  }

  async create(
    topic: string,
    settings: Readonly<Record<string, string>> = SAFE_CONFIGS,
    shape = { partitions: 1, replicas: 3 },
  ): Promise<void> {
    const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
    await this.#admins[0]?.createTopics({ topics: [topic], configs, ...shape });
    await this.waitForReplicas(topic);
  }

  async delete(topic: string): Promise<void> {
    await this.#admins[0]?.deleteTopics({ topics: [topic] });
  }

  /** Waits until every broker knows the others, and that all replicas of the topics are in sync. */
  async waitForReplicas(...topics: string[]): Promise<void> {
    for (const admin of this.#admins) {
      await waitUntil(`all brokers with the topics [${topics}]`, async () => {
        const seen = await admin.metadata({ topics, forceUpdate: true }).catch(() => undefined);
        const isInSync = (topic: string) => {
          const partition = seen?.topics.get(topic)?.partitions[0];
          return partition !== undefined && partition.isr.length === partition.replicas.length;
        };
        return seen?.brokers.size === this.#addresses.length && topics.every(isInSync);
      });
    }
  }

  /** Makes one attempt, for which it asks the next broker in turn for the leader. */
  async append(topic: string, value: Buffer): Promise<void> {
    const first = this.#appends++ % this.#addresses.length;
    const producer = new Producer({
      clientId: "plain",
      bootstrapBrokers: this.#addresses.slice(first, first + 1),
      retries: 0,
      requestTimeout: 3_000,
    });
    // The client ignores `acks` in its constructor.
    await producer
      .send({ acks: ProduceAcks.ALL, messages: [{ topic, value }] })
      .finally(() => producer.close());
  }

  close(): Promise<unknown> {
    return Promise.all(this.#admins.map((admin) => admin.close()));
  }
}
