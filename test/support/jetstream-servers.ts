/** The example's three JetStream servers, for the fault schedule. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { Brokers } from "../../examples/bring-your-own-log/brokers.ts";
import { type InvoiceProgram, waitUntil } from "./invoice-service.ts";
import type { LogServers } from "./log-faults.ts";

const PATIENCE = { timeout: 3_000 };

/** Returns the flags with which the example's programs reach `brokers`. */
export function formatFlags({ servers, monitoring }: Brokers): string[] {
  return [`--jetstream=${servers}`, `--jetstream-monitoring=${monitoring}`];
}

export class JetStreamServers extends Brokers implements LogServers {
  readonly count = 3;

  async kill(server: number): Promise<void> {
    await once(this.#signal(server, "SIGKILL"), "exit");
  }

  restart(server: number): void {
    this.start(server);
  }

  freeze(server: number): void {
    this.#signal(server, "SIGSTOP");
  }

  thaw(server: number): void {
    this.#signal(server, "SIGCONT");
  }

  async waitUntilHealthy(): Promise<void> {
    for (const address of this.servers) {
      await waitUntil(`current replicas of every stream at ${address}`, () =>
        withConnection(address, isInSync).catch(() => false),
      );
    }
  }

  appendPlainly({ log }: InvoiceProgram, bytes: Buffer): Promise<unknown> {
    const append = (connection: NatsConnection) =>
      jetstream(connection, PATIENCE).publish(`${log}.plain`, bytes);
    return Promise.any(this.servers.map((address) => withConnection(address, append)));
  }

  #signal(server: number, signal: NodeJS.Signals) {
    const child = this.processes[server];
    assert(child, `server ${server} exists`);
    assert(child.kill(signal), `server ${server} is running`);
    return child;
  }
}

/** Returns the growing list of the messages in the stream `invoices`. */
export async function consumeInvoices(connection: NatsConnection): Promise<readonly string[]> {
  const messages: string[] = [];
  const consumer = await jetstream(connection).consumers.get("invoices");
  await consumer.consume({ callback: (message) => void messages.push(message.string()) });
  return messages;
}

async function isInSync(connection: NatsConnection): Promise<boolean> {
  const { streams } = await jetstreamManager(connection, PATIENCE);
  for await (const name of streams.names()) {
    const { leader, replicas = [] } = (await streams.info(name)).cluster ?? {};
    if (!leader || replicas.some(({ offline, current }) => offline || !current)) return false;
  }
  return true;
}

async function withConnection<T>(
  address: string,
  use: (connection: NatsConnection) => Promise<T>,
): Promise<T> {
  const connection = await connect({ servers: address, reconnect: false, ...PATIENCE });
  return use(connection).finally(() => connection.close());
}
