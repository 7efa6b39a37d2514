/** A Kafka topic with one partition as the log. An entry's position is its offset plus 1. */

import { resolve } from "node:path";
import { addDispose } from "../../../lib/base/disposable.ts";
import { nodeDisk } from "../../../lib/disk/node-disk.ts";
import { realTimers } from "../../../lib/platform/timers.ts";
import type { LogBackend } from "../../host-log/options.ts";
import { Brokers } from "./brokers.ts";
import { importClient } from "./client.ts";
import { openDirectory } from "./directory.ts";
import { checkOptions, type KafkaLogOptions } from "./options.ts";
import { Partition } from "./partition.ts";
import { readPartition } from "./read.ts";
import { checkTopic } from "./settings.ts";
import { loadSnapshot, saveSnapshot, trimSnapshots } from "./snapshots.ts";

/** The value of `acks` that waits for every replica that is in sync. */
const ALL_REPLICAS = -1;

/**
 * Checks a topic's settings, and returns it as a backend for `openHostLog`. The backend opens its
 * own connections. Call its `close` after you have closed the log.
 *
 * @throws OracleError TSO_INVALID_OPTION for an invalid option, an unsafe topic, or a client that is
 * missing or too old
 * @throws OracleError TSO_STORAGE if no broker describes the topic
 * @category Start here
 */
export async function createKafkaLog(
  options: KafkaLogOptions,
): Promise<LogBackend & AsyncDisposable & { close(): Promise<void> }> {
  checkOptions(options);
  const { topic, snapshots, deletesEntries } = options;
  const storage =
    typeof snapshots === "string" ? await openDirectory(nodeDisk, snapshots) : snapshots;
  const brokers = new Brokers(await importClient(), options.client, realTimers);
  await checkTopic(brokers, topic, options.acceptSettings);
  const partition = new Partition(brokers, topic);
  const name = typeof snapshots === "string" ? `directory ${resolve(snapshots)}` : "storage";
  return addDispose<LogBackend & { close(): Promise<void> }>({
    location: `the snapshot ${name} of the topic ${topic}`,
    append: (bytes) => append(partition, bytes),
    read: (from, signal) => readPartition(partition, from, signal),
    saveSnapshot: (position, bytes) => saveSnapshot(storage, position, bytes),
    loadSnapshot: () => loadSnapshot(storage),
    async trim(before) {
      await trimSnapshots(storage, before);
      // To Kafka, the offset -1 means every entry.
      if (deletesEntries && before > 1) await deleteEntries(partition, before);
    },
    close: async () => brokers.close(),
  });
}

export function append(partition: Partition, bytes: Uint8Array): Promise<number> {
  const { client, requestMs } = partition.brokers;
  const messages = [{ topic: partition.topic, partition: 0, value: Buffer.from(bytes) }];
  return partition.request(async (connection) => {
    const reply = await client.produceV7.api.async(connection, ALL_REPLICAS, requestMs, messages);
    const stored = typeof reply === "object" && reply.responses[0]?.partitionResponses[0];
    if (!stored) throw new Error("an append returned no offset");
    return Number(stored.baseOffset) + 1;
  });
}

function deleteEntries(partition: Partition, before: number): Promise<unknown> {
  const { client, requestMs } = partition.brokers;
  const partitions = [{ partitionIndex: 0, offset: BigInt(before - 1) }];
  const topics = [{ name: partition.topic, partitions }];
  return partition.request((connection) =>
    client.deleteRecordsV1.api.async(connection, topics, requestMs),
  );
}
