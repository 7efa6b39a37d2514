/** Opens connections to the brokers of a cluster, and finds one that answers. */
import { OracleError } from "../../../lib/base/errors.ts";
import type { Timers } from "../../../lib/platform/timers.ts";
import type { Address, Client, Connection, Metadata } from "./client.ts";
import type { KafkaLogOptions } from "./options.ts";

/** The client's own 30 s would outlast Kafka's failover, which takes about 9 s. */
const REQUEST_MS = 5_000;
/** The silence of one broker after which the next one is asked too. */
const HEAD_START_MS = 250;
/** An unused connection is closed before a load balancer would drop it silently. */
const IDLE_MS = 60_000;

export class Brokers {
  readonly client: Client;
  /** The time limit of one request. */
  readonly requestMs: number;
  readonly #settings: KafkaLogOptions["client"];
  readonly #timers: Timers;
  readonly #connections = new Set<Connection>();
  /** The brokers in the latest metadata. */
  #discovered: readonly Address[] = [];
  #searches = 0;
  #isClosed = false;

  constructor(client: Client, settings: KafkaLogOptions["client"], timers: Timers) {
    this.client = client;
    this.requestMs = settings.requestTimeout ?? REQUEST_MS;
    this.#settings = settings;
    this.#timers = timers;
  }

  /** Returns the first successful result. Rejects with an `AggregateError` if every broker fails. */
  async askAny<T>(ask: (connection: Connection) => Promise<T>): Promise<T> {
    const opened: Connection[] = [];
    const attempts: Promise<T>[] = [];
    const attempt = async ({ host, port }: Address): Promise<T> => {
      const connection = this.#createConnection();
      opened.push(connection);
      await connection.connect(host, port);
      return ask(connection);
    };
    const ended = new AbortController();
    try {
      for (const address of this.#rotateAddresses()) {
        attempts.push(attempt(address));
        const isAnswered = Promise.any(attempts).then(
          () => true,
          () => false,
        );
        const headStart = this.#timers.wait(HEAD_START_MS, ended.signal).then(() => false);
        if (await Promise.race([isAnswered, headStart])) break;
      }
      return await Promise.any(attempts);
    } finally {
      ended.abort();
      for (const connection of opened) this.disconnect(connection);
    }
  }

  /** Describes a topic without creating it, and remembers the cluster's brokers. */
  async readMetadata(connection: Connection, topic: string): Promise<Metadata> {
    const metadata = await this.client.metadataV12.api.async(connection, [topic], false);
    this.#discovered = metadata.brokers;
    return metadata;
  }

  async connect({ host, port }: Address): Promise<Connection> {
    const connection = this.#createConnection();
    try {
      await connection.connect(host, port);
      return connection;
    } catch (error) {
      this.disconnect(connection);
      throw error;
    }
  }

  /** Fails the connection's request, if it has one. */
  disconnect(connection: Connection): void {
    if (!this.#connections.delete(connection)) return;
    connection.close();
    // `close` alone would wait until a silent broker has taken every byte.
    connection.socket?.destroy();
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections) this.disconnect(connection);
  }

  #createConnection(): Connection {
    if (this.#isClosed) throw new OracleError("TSO_CLOSED", "the Kafka backend is closed");
    const connection = new this.client.Connection(this.#settings.clientId, {
      connectionsMaxIdle: IDLE_MS,
      ...this.#settings,
      requestTimeout: this.requestMs,
    });
    connection.on("error", () => undefined); // The request fails too.
    this.#connections.add(connection);
    return connection;
  }

  /** Each search begins at another broker, because an isolated one keeps naming an old leader. */
  #rotateAddresses(): readonly Address[] {
    const known = [...this.#settings.bootstrapBrokers, ...this.#discovered].map((broker) =>
      this.client.parseBroker(broker),
    );
    const distinct = [
      ...new Map(known.map((each) => [`${each.host}:${each.port}`, each])).values(),
    ];
    const first = this.#searches++ % distinct.length;
    return [...distinct.slice(first), ...distinct.slice(0, first)];
  }
}
