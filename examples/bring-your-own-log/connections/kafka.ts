/** The log is the topic `billing`, and consumers read the topic `invoices`. */
import { ProduceAcks, Producer } from "@platformatic/kafka";
import { createKafkaLog } from "tsoracle/logs/kafka";
import { encode } from "../ledger.ts";
import type { Connection, ConnectionOptions } from "./connection.ts";

/** With the client's defaults, one silent broker would hold up the outbox for minutes. */
const PATIENCE = {
  connectTimeout: 2_000,
  requestTimeout: 2_000,
  retryDelay: 100,
  metadataMaxAge: 60_000,
};

export async function connectKafka(options: ConnectionOptions): Promise<Connection> {
  const { address, snapshots, deletesEntries } = options;
  if (!snapshots) {
    throw new Error("--kafka needs --snapshots, a directory that all processes share");
  }
  const client = { clientId: "billing", bootstrapBrokers: address.split(","), ...options.client };
  const backend = await createKafkaLog({ client, topic: "billing", snapshots, deletesEntries });
  const producer = new Producer({ ...PATIENCE, ...client });
  return {
    backend,
    publish: (invoices) =>
      producer.send({
        acks: ProduceAcks.ALL, // The client ignores this option in its constructor.
        messages: invoices.map((invoice) => ({
          topic: "invoices",
          key: Buffer.from(invoice.sequence), // One key keeps a sequence in one partition.
          value: Buffer.from(encode(invoice)),
        })),
      }),
  };
}
