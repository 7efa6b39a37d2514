/** A Kafka topic with one partition as the log. An entry's position is its offset plus 1. */
import { Admin, type BaseOptions, ProduceAcks, Producer } from "@platformatic/kafka";
import type { LogBackend } from "tsoracle";
import { readTopic } from "./read.ts";
import { checkTopic } from "./settings.ts";
import { SnapshotFiles } from "./snapshot-files.ts";

export interface KafkaLogOptions {
  /** The brokers, and any options for TLS or SASL. */
  readonly client: BaseOptions;
  readonly topic: string;
  /** An existing directory for this topic's snapshots, which every node must share. */
  readonly directory: string;
  /** Lets `trim` delete the entries that a snapshot covers, including those of other writers. */
  readonly deletesEntries?: boolean;
}

export async function openKafka(
  options: KafkaLogOptions,
): Promise<LogBackend & { close(): Promise<unknown> }> {
  const { client, topic, directory, deletesEntries = false } = options;
  const admin = new Admin(client);
  try {
    await checkTopic(admin, topic);
  } catch (error) {
    await admin.close();
    throw error;
  }
  // The library repeats a failed append.
  const producer = new Producer({ ...client, acks: ProduceAcks.ALL, retries: 0 });
  const snapshots = new SnapshotFiles(directory);
  return {
    async append(bytes) {
      const messages = [{ topic, partition: 0, value: Buffer.from(bytes) }];
      const { offsets } = await producer.send({ messages });
      return Number(offsets?.[0]?.offset) + 1;
    },
    read: (from, signal) => readTopic({ admin, client, topic }, from, signal),
    saveSnapshot: (position, bytes) => snapshots.save(position, bytes),
    loadSnapshot: () => snapshots.load(),
    async trim(before) {
      // To Kafka, the offset -1 means every entry.
      if (deletesEntries && before > 1) {
        const partitions = [{ partition: 0, offset: BigInt(before - 1) }];
        await admin.deleteRecords({ topics: [{ name: topic, partitions }] });
      }
      await snapshots.trim(before);
    },
    close: () => Promise.all([producer.close(), admin.close()]),
  };
}
